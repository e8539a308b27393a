"""Creates znodes below /KIND until the ensemble refuses them, or deletes the oldest quarter of them.

It encodes pipelined multis itself, because kazoo would need an hour for millions of znodes.

usage: fill.py HOST:PORT fill|trim tiny|large|acls
"""

import itertools
import socket
import struct
import sys
import time
from collections.abc import Iterable, Iterator

from kazoo.client import KazooClient

CREATE, DELETE, MULTI = 1, 2, 14
SEQUENTIAL, ALL_PERMISSIONS, QUOTA_EXCEEDED = 2, 31, -125
IN_FLIGHT = 8
LIMIT_S = 40
# An election or a lagging member closes the connection.
CONNECTIONS_MAX = 200


def text(value: bytes) -> bytes:
    return struct.pack(">i", len(value)) + value


def entry(scheme: bytes, name: bytes) -> bytes:
    return struct.pack(">i", ALL_PERMISSIONS) + text(scheme) + text(name)


def operation(code: int, body: bytes) -> bytes:
    return struct.pack(">i?i", code, False, -1) + body


def create(prefix: bytes, data: bytes, acl: list[bytes]) -> bytes:
    entries = struct.pack(">i", len(acl)) + b"".join(acl)
    return operation(CREATE, text(prefix) + text(data) + entries + struct.pack(">i", SEQUENTIAL))


def creates(prefix: bytes, kind: str) -> Iterator[bytes]:
    anyone = [entry(b"world", b"anyone")]
    if kind == "tiny":
        return itertools.repeat(create(prefix, b"", anyone) * 1000)
    if kind == "large":
        return itertools.cycle(create(prefix, b"x" * size, anyone) for size in (100_000, 1_000_000, 70_000))
    hosts = anyone + [entry(b"ip", b"::%d" % host) for host in range(20)]
    owners = (entry(b"digest", b"%x:x" % number) for number in itertools.count(time.time_ns()))
    nodes = (create(prefix, b"", [*hosts, owner]) for owner in owners)
    return (b"".join(itertools.islice(nodes, 100)) for _ in itertools.count())


def deletes(prefix: bytes, count: int) -> Iterator[bytes]:
    for first in range(0, count, 1000):
        paths = (b"%s%010d" % (prefix, number) for number in range(first, min(first + 1000, count)))
        yield b"".join(operation(DELETE, text(path) + struct.pack(">i", -1)) for path in paths)


def errors(address: str, multis: Iterable[bytes]) -> Iterator[int]:
    """Sends the multis in a new session, and yields the error code of each reply."""
    host, port = address.split(":")
    with socket.create_connection((host, int(port)), LIMIT_S) as stream, stream.makefile("rb") as replies:

        def receive() -> int:
            (length,) = struct.unpack(">i", replies.read(4))
            return int(struct.unpack_from(">iqi", replies.read(length))[2])

        stream.sendall(text(struct.pack(">iqiq", 0, 0, LIMIT_S * 1000, 0) + text(bytes(16))))
        receive()
        pending = 0
        for xid, multi in enumerate(multis, 1):
            stream.sendall(text(struct.pack(">ii", xid, MULTI) + multi + struct.pack(">i?i", -1, True, -1)))
            if pending == IN_FLIGHT:
                yield receive()
            else:
                pending += 1
        for _ in range(pending):
            yield receive()


def first_error(address: str, multis: Iterator[bytes]) -> int:
    for _ in range(CONNECTIONS_MAX):
        try:
            return next(filter(None, errors(address, multis)), 0)
        except (OSError, struct.error) as error:
            print(f"connecting again after: {error}", file=sys.stderr)
            time.sleep(0.5)
    sys.exit("the connection was lost too often")


def children(address: str, parent: str) -> int:
    """Creates the parent if necessary, and counts its children in a new session."""
    client = KazooClient(hosts=address, timeout=LIMIT_S, command_retry={"max_tries": 20, "max_delay": 2})
    client.start(timeout=LIMIT_S)
    client.retry(client.ensure_path, parent)
    client.retry(client.sync, parent)
    count = int(client.retry(client.exists, parent).numChildren)
    client.stop()
    return count


def main() -> None:
    address, verb, kind = sys.argv[1:]
    prefix, before = f"/{kind}/n".encode(), children(address, f"/{kind}")
    if verb == "fill":
        error, expected = first_error(address, creates(prefix, kind)), QUOTA_EXCEEDED
    else:
        error, expected = first_error(address, deletes(prefix, before // 4)), 0
    assert error == expected, f"the last reply has the error {error}"
    print(children(address, f"/{kind}"))


if __name__ == "__main__":
    main()
