from tools.brokers import lifecycle  # TEMPORARY ALIAS

is_up = lifecycle.is_up  # TEMPORARY ALIAS


def down(yes: bool) -> bool:  # TEMPORARY ALIAS
    return lifecycle.down()
