"""A student's files: what they are, how they are started, and what they may reach."""
