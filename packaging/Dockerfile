# Two images that contain only Varve's binaries. packaging/release writes their file systems.
#
#   docker build -f packaging/Dockerfile -t varve:0.5.0 .                       non-root
#   docker build -f packaging/Dockerfile --target etcd -t varve:0.5.0-etcd .    drop-in replacement for etcd's image

FROM rust:1.100-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends python3
WORKDIR /varve
COPY . .
RUN packaging/release --image /image --etcd-image /etcd-image

# Like etcd's image, this runs as root and has no entrypoint, default flags, volume or health check.
FROM scratch AS etcd
COPY --from=build /etcd-image /
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
USER 0
WORKDIR /var/lib/etcd
EXPOSE 2379 2380
CMD ["/usr/local/bin/etcd"]

FROM scratch AS nonroot
COPY --from=build /image /
USER 65532:65532
# The default data directory, default.etcd, is relative to this.
WORKDIR /var/lib/varve
VOLUME /var/lib/varve
EXPOSE 2379 2380
# The socket of `varve health`. This directory is writable even if the root is read-only.
ENV VARVE_HEALTH_DIR=/dev/shm
HEALTHCHECK --interval=10s --timeout=5s --start-period=1m CMD ["/usr/bin/varve", "health"]
ENTRYPOINT ["/usr/bin/varve"]
# Unlike --listen-client-urls, this yields to the user's variables.
CMD ["--default-listen-all"]
