"""A class on one broker, with a virtual host and a user for each student."""
