"""Run a student's program against a real broker, inject faults, and judge what happens.

The harness runs the program and records a history. A scenario says what is published and broken.
Rules are functions of the history. `grade` and `build` differ only in their scenarios and rules:

                  `kit.py grade`   `kit.py build`
    start here    grading.py       stage_grading.py
    scenarios     challenges.py    stages.py, or _course_stages.py
    rules         rules.py         stage_rules.py
    hints         rules.py         hints.py, with the solution in reference.py

The harness:
    _driver.py                 opens it for one run, and collects the evidence at the end
    harness.py                 runs, publishes, kills and waits
    recorder.py, history.py    write and hold the history
    program.py                 the program's process
    isolation.py               a hand-in's copy and environment, with _import_fallback.py
    guard.py                   keeps it from the teacher's brokers, with _connection_guard.*
    effects.py                 reads what the program has done
    fake_service.py            the HTTP service that challenges call
    load.py                    tells a busy machine from an idle program
    brokers.py, sandbox.py     choose the broker, and isolate the program in it
    prefixing_proxy.py         isolates it in a virtual host that others use
    declarations.py            the queues and bindings that it has declared there
    _recovery.py               whether it has recovered from a 404 there

Before and after a run:
    submission.py, address.py  how to run a file, or why it cannot be run
    _modules.py                the modules that a program imports from its folder
    hand_in.py                 the files that are copied with a hand-in, and the ways to start it
    skeleton.py, progress.py   the file that a student starts from, and how far it has come
    jobs.py, batch.py          find the programs of a class's folder, and run each
    rows.py, table.py          that folder's rows, and their CSV file
    results.py, display.py     the results, their JSON, and how they are printed
    tracking.py, report.py     the HTML page of the event that shows a failure
"""
