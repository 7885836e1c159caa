"""The code behind dead_letter_consumer.py. The AMQP operations are in common/dead_letters.py.

checks         refuses wrong flags and names before a message is touched
safe_reading   opens the queue, and makes sure that reading it deletes nothing
filters        chooses dead letters by the flags, which its Filter lists
replaying      keeps the books of --replay
discarding     asks before --discard
outcomes       prints what --replay and --discard did with each dead letter
reports        has the actions that only read: the live view, --summary and --export
arrivals_view  finds the dead letters that the live view has not shown yet
display        formats one dead letter, with its history
export         writes the file of --export, and reads it for --from
lines          keeps the lines of that file, by the dead letter that each stands for
corrections    applies or refuses each edit of a line
_json_objects  reads the file's objects one at a time
_body_edits    applies to a body what was changed in its body_json
_exact_json    reads and writes JSON with no value changed
"""
