"""Publishing with confirms.

channel.py is what a program calls. The loop of confirms.py sends each Message until the broker
answers, and in_flight.py matches the answers with the messages.
"""
