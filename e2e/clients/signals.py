"""Turns signals into an event.

A signal handler must not set the event: it runs in the main thread, which may hold the event's lock inside `wait`.
"""

import signal
import threading


def event_for(*signals):
    """Returns an event that is set by the first of these signals. Call this before any other thread starts."""
    event = threading.Event()
    signal.pthread_sigmask(signal.SIG_BLOCK, signals)

    def wait():
        signal.sigwait(signals)
        event.set()

    threading.Thread(target=wait, daemon=True).start()
    return event
