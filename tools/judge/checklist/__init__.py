"""`kit.py grade --checklist`: run the README's demos in a project, and tick them from the wire.

projects.py    finds each student's scripts
grading.py     plays the two demos, and makes the row
runs.py        starts one script, and keeps its traffic
attempts.py    follows an event that fails
columns.py     what each column asks for
"""
