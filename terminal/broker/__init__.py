"""What the scripts and the tools have to know about a broker, apart from its management API."""
