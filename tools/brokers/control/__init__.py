"""Ask a running broker, or change its accounts, whoever has started it."""
