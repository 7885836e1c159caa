"""The commands of kit.py."""

# That of pyproject.toml, which an installed kit does not have. A test compares the two.
VERSION = "16.0"
