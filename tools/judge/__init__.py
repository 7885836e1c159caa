"""`kit.py build`: a consumer of one's own, checked stage after stage (docs/construir.md).

build.py      the command: a skeleton, what it prints, what it remembers
judging.py    the stages in turn, and the story of the one that fails
checks.py     each stage; reasons.py has its sentences and hints
trial.py      the program, its events and its effects
apart.py      the wire, which tells the judge which queues the program uses
"""
