# docker build -f deploy/Dockerfile --build-arg MIDGE_COMMIT=$(git rev-parse HEAD) -t midge .
# For the builder's own architecture, the executable is compiled ahead of time. For another one, it
# is cross-compiled with a JIT compiler, so that Bun does not run under emulation.
FROM --platform=$BUILDPLATFORM oven/bun:1.4.5 AS build
ARG TARGETARCH
ARG MIDGE_COMMIT
WORKDIR /midge
COPY . .
RUN bun run compile --target="linux-$TARGETARCH" --outfile=dist/midge

# A release replaces this stage with its tested executables: --build-context executables=DIR
FROM scratch AS executables
ARG TARGETARCH
COPY --from=build /midge/dist/midge /$TARGETARCH/midge

FROM debian:12-slim
ARG TARGETARCH
# The system CA certificates are used to verify peers when no ca_file is configured.
RUN apt-get update && apt-get install --yes --no-install-recommends ca-certificates && rm -r /var/lib/apt/lists/*
RUN useradd --system --uid 4222 midge && install --directory --owner=midge /data
COPY --from=executables /$TARGETARCH/midge /usr/local/bin/midge
# The preStop hook of the official NATS Helm chart runs `nats-server`.
RUN ln -s midge /usr/local/bin/nats-server
# Kubernetes can verify runAsNonRoot only for a numeric user.
USER 4222
VOLUME /data
# Ports for clients, routes, leaf nodes and monitoring.
EXPOSE 4222 6222 7422 8222
ENTRYPOINT ["midge"]
CMD ["-js", "-sd", "/data", "-m", "8222"]
