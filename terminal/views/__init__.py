"""What draws and checks the broker's queues in a terminal."""
