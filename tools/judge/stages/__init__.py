"""The stages of `kit.py build`. catalog.py lists them, and grading.py plays them.

scenario.py                    the steps that a stage is made of
checks.py, course_checks.py    what each stage does, also to a consumer of the course
rules.py                       what must hold meanwhile
hints.py, reference.py         why a stage has failed, and its solution
skeleton.py, progress.py       the file that a student starts from, and how far it has come
"""
