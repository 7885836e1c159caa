"""The board: a web page that shows the real broker at work, with buttons that break it.

    programs <-> tools/wire/ <-> broker
                     |
                     v
                 tools/trace/ -> log.py -> server.py <-> page/
                                               |
                                               v
          scripts.py, interception.py  <-  actions.py

app.py                    connects the parts; tools/commands/board.py runs it
interception.py           puts the relay between the programs and the broker
earlier_connections.py    handles the programs that connected before the board started
startup.py                starts a broker if there is none
log.py                    stores the trace for the pages that are open
forgotten.py              keeps the totals of what that log evicts, as page/forgotten.js does
server.py                 serves the page, the log and the buttons' requests
validation.py             checks the fields of a request
actions.py                executes a request
scripts.py                runs the kit's scripts as child processes
lessons.py                sets up the broker and the scripts for a lesson step (tools/lessons/)
examples.py               runs the subscribers and the web service of the lessons
queues.py                 declares, reads and deletes the kit's queues
deletion.py               replaces them for a lesson, or frees their names, and asks first
losses.py                 says what that would delete, and which of it the board did not make
discard.py                asks about the dead letters, and deletes those that it has named
consent.py                remembers what each question has named, which is all that a yes covers
neighbours.py             asks before invented users are published to somebody else's queue
work.py                   keeps what the board's scripts have published and processed
classroom.py              lists the students of a class, and shows one student's virtual host
export.py                 saves the page and a log as one HTML file
page/                     the HTML, CSS and JavaScript; .ci/eslint/ has their linter

To add a button, put its label, key and request in page/actions.js, and its handler in
actions.Actions. The two forms that publish are in page/index.html and page/buttons.js. List the key
in docs/estudiantes/tablero.md. A new question needs a row in tests/board/test_questions.py.

To add an explanation of what happens to a message, write a function in trace/log/sentences.py.
Call it where the copy changes state, in trace/handlers/: in publishing.py, in deliveries.py (which
includes acks), or in inference.py (what the broker does by itself).
"""
