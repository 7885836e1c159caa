"""The virtual host in which a program runs (sandbox.py).

In one that others use, prefixing_proxy.py isolates the program, and declarations.py follows what it
declares.
"""
