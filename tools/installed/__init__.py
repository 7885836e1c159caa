"""The kit as an installed package: a command, and the files that it copies, which are in `kit/`."""
