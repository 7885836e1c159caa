"""Change the tracker's state for each wire event and each count."""
