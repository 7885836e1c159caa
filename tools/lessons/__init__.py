"""The lessons of the board, a file each in lecciones/ (docs/lecciones.md has the format).

reading.py    a file, as steps and their tasks
orders.py     what a task asks for: a button, or a command for a terminal
facts.py      what the broker has to show for it
playing.py    a step under way: which task is next, and what went another way
progress.py   which steps are done, kept on disk
page.py       the words of an experiment, written into docs/laboratorio.md
"""
