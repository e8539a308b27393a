"""Holds an ephemeral node until the program is terminated.

usage: alive.py HOST:PORT,... PATH
"""

import signal
import sys

from kazoo.client import KazooClient

from signals import event_for

stop = event_for(signal.SIGTERM)
client = KazooClient(hosts=sys.argv[1], timeout=15)
client.start(timeout=30)
client.create(sys.argv[2], b"here", ephemeral=True)
print("holding", flush=True)
stop.wait()
client.stop()
