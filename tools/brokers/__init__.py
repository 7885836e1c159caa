"""Find, start, stop and query a RabbitMQ broker."""
