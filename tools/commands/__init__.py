"""One module for each command of kit.py: it calls the layers below and prints the result."""
