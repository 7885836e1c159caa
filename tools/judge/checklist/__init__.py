"""`kit.py grade --checklist`: run a project's scripts, and check the hand-out on the wire.

projects.py    names the scripts, and holds those of one student
originals.py   recognizes those that came with the kit
download.py    reads the teacher's folder, in which a ZIP is a folder too
unpacking.py   unpacks a ZIP member by member
room.py        shares the limits among the ZIP files, the smallest first
division.py    finds the projects there
twins.py       tells which of them share a script
runs.py        starts one script, and keeps its traffic
transcripts.py keeps what it printed
attempts.py    follows an event that fails
demos.py       plays the two demos, and returns their record
cells.py       what a check may find, and the cell that its findings make
columns.py     each column, with its check of that record
causes.py      says each cause of those cells once
grading.py     makes a project's row
report.py      writes that row for its student, and report_files.py saves it
batch.py       makes several rows at once
"""
