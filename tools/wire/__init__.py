"""What stands between programs and a broker, and reads what passes as moves (moves.py).

relay.py, relaying.py    passes everything on, for the board
traps.py                 holds the traffic at one frame, for the judge
faulty.py                resets, delays and cuts it, for the tests
frames.py, channels.py   read a connection, and one channel of it
pulse.py                 whether the broker answers
"""
