"""Run a student's program against a real broker, inject faults, and judge what happens.

The harness runs the program and records a history. A scenario says what is published and broken.
Rules are functions of the history. `grade` and `build` differ only in their scenarios and rules, so
start at challenges/grading.py or at stages/grading.py.

A folder imports only from those below it in pyproject.toml. brokers.py chooses the judge's broker,
results.py has the results and their JSON, and display.py prints their evidence.
"""
