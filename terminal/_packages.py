"""The kit's own packages, apart from tools/. A script needs all of them beside it."""

PACKAGES = ("common", "dead_letter_admin", "ecomarket", "kit_compat", "queue_admin", "terminal")
