"""A student's files: what they are, how they are started, and what they may reach.

source_code.py, modules.py     what a program's source shows, and what it imports
known_problems.py, address.py  why it cannot be run
run_command.py, launches.py    the ways to start it, and the files that it gets
working_copy.py                the copy in which a student's own program runs
isolation.py                   a hand-in's copy and environment, with _import_fallback.py
guard.py                       keeps it from the teacher's brokers, with _connection_guard.* and
                               _plain_loop.py
no_proxy.py                    keeps its calls to the judge from this machine's HTTP proxy
"""
