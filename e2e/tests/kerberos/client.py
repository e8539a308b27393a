"""A client with the tickets of the default cache. The server's principal is zookeeper/HOST.

client.py HOSTS identity [USER PASSWORD]   prints the identities that kazoo gets
client.py HOSTS acl PATH                   prints the ACL of a znode
client.py HOSTS token                      prints the first token of a login
client.py HOST:PORT send TOKEN             prints the error code of the reply to it
"""

import base64
import socket
import struct
import sys

import kerberos
from kazoo.client import KazooClient
from kazoo.security import CREATOR_ALL_ACL

hosts, command, *arguments = sys.argv[1:]
host, port = hosts.split(",")[0].split(":")

if command == "token":
    _, context = kerberos.authGSSClientInit(f"zookeeper@{host}")
    kerberos.authGSSClientStep(context, "")
    print(kerberos.authGSSClientResponse(context))
elif command == "send":
    token = base64.b64decode(arguments[0])
    stream = socket.create_connection((host, port), 30).makefile("rwb")
    for request in struct.pack(">iqiqi", 0, 0, 10000, 0, 0), struct.pack(">iii", 1, 102, len(token)) + token:
        stream.write(struct.pack(">i", len(request)) + request)
        stream.flush()
        reply = stream.read(*struct.unpack(">i", stream.read(4)))
    print(struct.unpack_from(">iqi", reply)[2])
else:
    login = {"mechanism": "GSSAPI"}
    if command == "identity" and arguments:
        login = {"mechanism": "DIGEST-MD5", "username": arguments[0], "password": arguments[1]}
    client = KazooClient(hosts, sasl_options=login)
    client.start()
    path = arguments[0] if command == "acl" else client.create("/own", acl=CREATOR_ALL_ACL, sequence=True)
    print(*(f"{entry.id.scheme}:{entry.id.id}" for entry in client.get_acls(path)[0]))
    client.stop()
