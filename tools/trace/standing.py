from tools.trace.clients import RetainedEvents  # TEMPORARY ALIAS

Standing = RetainedEvents  # TEMPORARY ALIAS
