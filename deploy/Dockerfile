# docker build -f deploy/Dockerfile --build-arg MIDGE_COMMIT=$(git rev-parse HEAD) -t midge .
# For the builder's own architecture, the executable is compiled ahead of time. For another one, it
# is cross-compiled with a JIT compiler, so that Bun does not run under emulation.
FROM --platform=$BUILDPLATFORM oven/bun:1.5.0 AS build
ARG TARGETARCH
ARG MIDGE_COMMIT
WORKDIR /midge
COPY . .
RUN bun run compile --target="linux-$TARGETARCH" --outfile=dist/midge

# A release replaces this stage with its tested executables: --build-context executables=DIR
FROM scratch AS executables
ARG TARGETARCH
COPY --from=build /midge/dist/midge /$TARGETARCH/midge

FROM debian:12-slim AS base
ARG TARGETARCH
# The system CA certificates are used to verify peers when no ca_file is configured. Health checks
# that were written for the official Alpine image call wget, nc or pgrep.
RUN apt-get update && apt-get install --yes --no-install-recommends ca-certificates netcat-openbsd procps wget && rm -r /var/lib/apt/lists/*
COPY --from=executables /$TARGETARCH/midge /usr/local/bin/midge
COPY deploy/image/docker-entrypoint.sh /usr/local/bin/docker-entrypoint.sh
RUN chmod 755 /usr/local/bin/docker-entrypoint.sh
# The official images have the server at these paths.
RUN ln -s midge /usr/local/bin/nats-server && ln -s usr/local/bin/midge /nats-server
# Ports for clients, routes, leaf nodes and monitoring.
EXPOSE 4222 6222 7422 8222
ENTRYPOINT ["docker-entrypoint.sh"]

# This variant has the user, process name and default files of the official images: --target root
FROM base AS root
ENV MIDGE_PROGRAM=nats-server
COPY deploy/image/nats-server.conf /usr/share/midge/nats-server.conf
RUN chmod 644 /usr/share/midge/nats-server.conf && mkdir /data /etc/nats && cp /usr/share/midge/nats-server.conf / && cp /nats-server.conf /etc/nats
VOLUME /data

FROM base AS nonroot
RUN useradd --system --uid 4222 midge && install --directory --owner=midge /data
# Kubernetes can verify runAsNonRoot only for a numeric user.
USER 4222
VOLUME /data
