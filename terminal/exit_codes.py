"""The exit codes of the scripts and of kit.py. The reference lists each of them."""

EXIT_OK = 0
EXIT_CHECK_FAILED = 1
EXIT_USAGE = 2
EXIT_PARTLY = 3
EXIT_BAD_DATA = 65
EXIT_NO_BROKER = 69
EXIT_BAD_CONFIG = 78
EXIT_INTERRUPTED = 130
