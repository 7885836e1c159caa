"""The board's lessons. Each is a file in lecciones/, in the format of docs/docentes/lecciones.md.

parser.py        reads a file into steps and their tasks
  sections.py      splits its text into sections and keys, with their line numbers
  spelling.py      compares words without regard to capitals and accents
excerpts.py      the lines of the kit's source code that a step shows
actions.py       what a task asks the user to do: press a button, or type a command
conditions.py    what must happen on the broker for a task to be complete
player.py        runs one step: tracks the current task, and gives hints after a mistake
waiting.py       says what an overdue task is waiting for, and what is in its way
progress.py      stores which steps are complete
page.py          copies the text of each experiment into docs/estudiantes/laboratorio/
"""
