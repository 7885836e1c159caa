"""The private node: a RabbitMQ that the kit installs, configures and runs by itself."""
