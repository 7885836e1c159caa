"""Processes, ports, files and packages. Nothing here knows about RabbitMQ."""
