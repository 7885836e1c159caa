"""What the Consumer of ecomarket/consumer.py does besides consuming."""
