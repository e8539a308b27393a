"""Reads the children of the root all the time, through any number of sessions, until it is terminated.

usage: reader.py HOST:PORT,...

Prints a line when the children or the session change: the seconds since the previous reply, and the children.
"""

import signal
import sys
import time

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from signals import event_for


def main(hosts: str) -> None:
    stop = event_for(signal.SIGTERM)
    client = KazooClient(hosts=hosts, timeout=15, connection_retry={"max_tries": -1, "max_delay": 0.5})
    client.start(timeout=30)
    shown: tuple[object, list[str]] | None = None
    answered = time.monotonic()
    while not stop.wait(0.1):
        try:
            children = sorted(client.get_children("/"))
        except KazooException:
            continue
        session, now = client.client_id, time.monotonic()
        if session and (session, children) != shown:
            print(f"read {now - answered:.1f} {','.join(children)}", flush=True)
            shown = (session, children)
        answered = now


main(sys.argv[1])
