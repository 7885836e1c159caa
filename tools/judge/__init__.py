"""Run a student's program against a real broker, inject faults, and judge what happens.

`kit.py grade` (the challenges of retos/):
    grading.py            grades one program in one challenge; start reading here
    challenges.py         what each challenge publishes and breaks
    rules.py              the rules that are checked afterwards, and their hints
    challenge_harness.py  runs the program and writes the journal
    sandbox.py            the virtual host that isolates it
    fake_service.py       the HTTP service that it calls
    batch.py, table.py    a folder of submissions, and its CSV file

`kit.py build` (the stages of docs/construir.md):
    stage_grading.py      checks the stages in order; start reading here
    stages.py, hints.py   what each stage checks, and what is said when it fails
    stage_harness.py      runs the program and writes the journal
    prefixing_proxy.py    isolates its queues
    skeleton.py           the file that a student starts from
    progress.py           the best result so far, and the hints already shown

Both commands:
    brokers.py                 chooses the broker
    submission.py, address.py  how to run a file, or why it cannot be run
    program.py                 the program's process
    history.py                 the journal's entries, and the recording of AMQP traffic
    results.py, display.py     the results, their JSON, and how they are printed
    tracking.py, report.py     the HTML page of the event that shows a failure
"""
