# A three-server cluster, reachable only from this machine: docker compose -f deploy/compose.yaml up --detach
x-server: &server
  image: midge
  build: { context: .., dockerfile: deploy/Dockerfile }
  command: [-c, /etc/midge.conf]
  restart: unless-stopped
  # Stop in lame duck mode, so that clients move to another server first.
  stop_signal: SIGUSR2
  stop_grace_period: 2m30s
  healthcheck:
    test: [CMD, wget, --quiet, --spider, --no-proxy, "http://127.0.0.1:8222/healthz"]
    interval: 10s
    start_period: 30s

services:
  one:
    <<: *server
    environment: { SERVER_NAME: one }
    ports: ["127.0.0.1:4222:4222", "127.0.0.1:8222:8222"]
    volumes: [./cluster.conf:/etc/midge.conf:ro, one:/data]
  two:
    <<: *server
    environment: { SERVER_NAME: two }
    ports: ["127.0.0.1:4223:4222", "127.0.0.1:8223:8222"]
    volumes: [./cluster.conf:/etc/midge.conf:ro, two:/data]
  three:
    <<: *server
    environment: { SERVER_NAME: three }
    ports: ["127.0.0.1:4224:4222", "127.0.0.1:8224:8222"]
    volumes: [./cluster.conf:/etc/midge.conf:ro, three:/data]

volumes: { one: , two: , three: }
