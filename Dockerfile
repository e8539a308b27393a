# The images of the server and the operator, for this machine's architecture: see docs/getting-started/install.md.
#
#   docker build --target zkd --tag IMAGE .
#   docker build --target zke-operator --tag IMAGE .

# An image with Rust, gcc and a static glibc.
ARG BASE=docker.io/library/rust:1.100.1-slim-bookworm

FROM ${BASE} AS build
# A profile of Cargo.toml. `dist` makes a faster server, and takes longer.
ARG PROFILE=release
# Both programs are compiled together, because they share most libraries.
ARG PROGRAMS="zkd zke-operator"
WORKDIR /src
COPY . .
# Cargo compares the times of files. Without `touch`, the cache could supply the code of another checkout.
# On arm64, relocatable code would overflow the global offset table of the static glibc.
RUN --mount=type=cache,id=zkensemble-crates,target=/usr/local/cargo/registry,sharing=locked \
    --mount=type=cache,id=zkensemble-target,target=/target,sharing=locked \
    set -e; \
    find . -type f -exec touch {} +; \
    host=$(rustc --print host-tuple); \
    case $host in aarch64-*) RUSTFLAGS="$RUSTFLAGS -C relocation-model=static";; esac; \
    RUSTFLAGS="$RUSTFLAGS -C target-feature=+crt-static -C link-arg=xtask/src/image/name_services.c" \
        cargo build --locked --profile "$PROFILE" --target "$host" --target-dir /target $(printf ' --package %s' $PROGRAMS); \
    if [ "$PROFILE" = dev ]; then folder=debug; else folder=$PROFILE; fi; \
    for program in $PROGRAMS; do \
        install -D "/target/$host/$folder/$program" "/image/$program/usr/local/bin/$program"; \
    done
# The server also gets the folders and the health check of the official zookeeper image, and the folders of
# Bitnami's and Confluent's. A new volume that is mounted at one of them gets its mode.
RUN set -e; \
    for program in $PROGRAMS; do \
        cd "/image/$program"; \
        mkdir etc; \
        mkdir -m 1777 tmp; \
        printf 'root:x:0:0:root:/root:/sbin/nologin\nzkensemble:x:10001:10001::/:/sbin/nologin\n' > etc/passwd; \
        printf 'root:x:0:\nzkensemble:x:10001:\n' > etc/group; \
        printf 'hosts: files dns\n' > etc/nsswitch.conf; \
        if [ "$program" = zkd ]; then \
            mkdir -m 755 var var/lib; \
            mkdir -m 777 data datalog bitnami bitnami/zookeeper bitnami/zookeeper/data var/lib/zookeeper var/lib/zookeeper/data; \
            ln -s zkd usr/local/bin/zkServer.sh; \
        fi; \
    done

FROM scratch AS zke-operator
COPY --from=build /image/zke-operator/ /
ENV PATH=/usr/local/bin:/usr/bin:/bin
EXPOSE 8080
WORKDIR /
USER 10001:10001
ENTRYPOINT ["/usr/local/bin/zke-operator"]

FROM scratch AS zkd
COPY --from=build /image/zkd/ /
ENV PATH=/usr/local/bin:/usr/bin:/bin
ENV ZOO_DATA_DIR=/data
VOLUME ["/data", "/datalog"]
# The port between servers is left out, because `docker run --publish-all` would open it.
EXPOSE 2181 8080
WORKDIR /
USER 10001:10001
ENTRYPOINT ["/usr/local/bin/zkd"]
