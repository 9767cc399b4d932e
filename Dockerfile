# docs/install.md shows how to build and run this image.
FROM rust:1.100-bookworm AS build
RUN apt-get update && apt-get install --yes --no-install-recommends libssl-dev pkg-config python3
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    cargo build --release --locked --bin tidemark \
    && install -D --strip target/release/tidemark /out/tidemark \
    && python3 packaging/notices.py >/out/THIRD-PARTY-NOTICES

FROM debian:bookworm-slim
# Docker gives an empty volume the owner of its mount point. The compose file also mounts volumes in /mnt.
RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates curl libssl3 \
    && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 10001 tidemark \
    && useradd --uid 10001 --gid 10001 --create-home --shell /usr/sbin/nologin tidemark \
    && install -d -m 0700 -o tidemark -g tidemark /var/lib/tidemark /mnt/node2 /mnt/node3
COPY --from=build /out/tidemark /usr/local/bin/tidemark
COPY --from=build /out/THIRD-PARTY-NOTICES /src/LICENSE /usr/share/doc/tidemark/
COPY --chmod=755 packaging/docker/entrypoint /usr/local/bin/entrypoint

ENV TIDEMARK_DATA_DIR=/var/lib/tidemark
ENV TIDEMARK_GRPC=0.0.0.0:6030
ENV TIDEMARK_HTTP=0.0.0.0:6041
USER 10001:10001
WORKDIR /home/tidemark
VOLUME /var/lib/tidemark
EXPOSE 6030 6041
# The second request is for a server with TLS, whose certificate need not name the loopback address.
HEALTHCHECK --interval=10s --timeout=5s --start-period=5m \
    CMD curl -fs --noproxy '*' http://127.0.0.1:6041/ready || curl -fsk --noproxy '*' https://127.0.0.1:6041/ready || exit 1
ENTRYPOINT ["entrypoint"]
CMD ["serve"]
