# docker build -f deploy/Dockerfile -t midge .
FROM oven/bun:1.4.5 AS build
WORKDIR /midge
COPY . .
RUN bun run compile

FROM debian:12-slim
# The system CA certificates are used to verify peers when no ca_file is configured.
RUN apt-get update && apt-get install --yes --no-install-recommends ca-certificates && rm -r /var/lib/apt/lists/*
RUN useradd --system --uid 4222 midge && install --directory --owner=midge /data
COPY --from=build /midge/dist/midge /usr/local/bin/midge
USER midge
VOLUME /data
# Ports for clients, routes, leaf nodes and monitoring.
EXPOSE 4222 6222 7422 8222
ENTRYPOINT ["midge"]
CMD ["-js", "-sd", "/data", "-m", "8222"]
