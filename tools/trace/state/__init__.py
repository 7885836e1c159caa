"""What the tracker knows at one moment, and what the page draws of it."""
