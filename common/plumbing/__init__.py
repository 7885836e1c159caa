"""What the helpers need of pika, of threads and of the system. No lesson is in here."""
