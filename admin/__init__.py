"""The code behind the two scripts that look after a broker. The tools use it too.

queues/        is behind setup_queues.py
dead_letters/  is behind dead_letter_consumer.py, and uses queues/ for counts and policies
refresh_loop   keeps the live views of both open while the broker is down
"""
