"""python keyboard.py SCRIPT …: each byte on stdin is a Ctrl-C for the script.

Windows sends no signal to another process. As with a real Ctrl-C there, another thread gets it.
"""

import os
import runpy
import signal
import sys
import threading


def press(pipe: int) -> None:
    while os.read(pipe, 1):
        signal.raise_signal(signal.SIGINT)


if __name__ == "__main__":
    keys = os.dup(0)
    # Windows may block any other use of a pipe while a thread reads it, so stdin is replaced first.
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    threading.Thread(target=press, args=[keys], daemon=True).start()
    del sys.argv[0]
    sys.path[0] = os.path.dirname(os.path.abspath(sys.argv[0]))
    runpy.run_path(sys.argv[0], run_name="__main__")
