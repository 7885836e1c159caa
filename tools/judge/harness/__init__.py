"""Run one program, and record what happens.

driver.py                  opens the harness for one run, and collects the evidence at the end
harness.py                 runs, publishes, kills and waits
recorder.py, history.py    write and hold the history
program.py                 the program's process
effects.py                 reads what the program has done
fake_service.py            the HTTP service that challenges call
load.py                    tells a busy machine from an idle program
tracking.py, report.py     the HTML page of the event that shows a failure
"""
