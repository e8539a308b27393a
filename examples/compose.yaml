# Three servers for Docker Compose. Only the source of the image differs from a file for the official zookeeper image.
services:
  zoo1:
    image: ghcr.io/zkensemble/zkd:0.7.0
    # The other servers use this build too.
    build:
      context: ..
      target: zkd
      args: {PROGRAMS: zkd}
    pull_policy: never
    restart: always
    hostname: zoo1
    ports: ["2181:2181"]
    volumes: ["zoo1:/data"]
    environment:
      ZOO_MY_ID: 1
      ZOO_SERVERS: server.1=zoo1:2888:3888;2181 server.2=zoo2:2888:3888;2181 server.3=zoo3:2888:3888;2181
  zoo2:
    image: ghcr.io/zkensemble/zkd:0.7.0
    pull_policy: never
    restart: always
    hostname: zoo2
    ports: ["2182:2181"]
    volumes: ["zoo2:/data"]
    environment:
      ZOO_MY_ID: 2
      ZOO_SERVERS: server.1=zoo1:2888:3888;2181 server.2=zoo2:2888:3888;2181 server.3=zoo3:2888:3888;2181
  zoo3:
    image: ghcr.io/zkensemble/zkd:0.7.0
    pull_policy: never
    restart: always
    hostname: zoo3
    ports: ["2183:2181"]
    volumes: ["zoo3:/data"]
    environment:
      ZOO_MY_ID: 3
      ZOO_SERVERS: server.1=zoo1:2888:3888;2181 server.2=zoo2:2888:3888;2181 server.3=zoo3:2888:3888;2181
volumes: {zoo1: {}, zoo2: {}, zoo3: {}}
