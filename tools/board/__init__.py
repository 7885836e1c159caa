"""The board: a web page that shows the real broker at work, with buttons that break it."""
