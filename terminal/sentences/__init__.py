"""The Spanish sentences for what goes wrong, and for what common/ logs."""
