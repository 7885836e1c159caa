"""What the moves of tools/wire/ mean: where each copy of a message is, and why, in words.

    moves ------- narrator.py --- processes.py    who is connected
                              --- publishing.py   from a program to the queues
                              --- deliveries.py   from a queue to a program, and its answer
    readings.py --            --- counting.py     what the broker does by itself

They change picture.py, which tells each change as a step (entries.py) with one of sentences.py.
live.py does that for a broker that runs. What the broker has not shown is told as not known.
"""
