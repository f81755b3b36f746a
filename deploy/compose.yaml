# A three-server cluster, reachable only from this machine: docker compose -f deploy/compose.yaml up --detach
x-server: &server
  image: midge
  # The first service builds the image, and the others wait for it.
  pull_policy: never
  command: [-c, /etc/midge.conf, --definitions, /etc/definitions.json]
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
    build: { context: .., dockerfile: deploy/Dockerfile }
    environment: { SERVER_NAME: one }
    ports: ["127.0.0.1:4222:4222", "127.0.0.1:8222:8222"]
    volumes: [./cluster.conf:/etc/midge.conf:ro, ./definitions.json:/etc/definitions.json:ro, one:/data]
  two:
    <<: *server
    depends_on: [one]
    environment: { SERVER_NAME: two }
    ports: ["127.0.0.1:4223:4222", "127.0.0.1:8223:8222"]
    volumes: [./cluster.conf:/etc/midge.conf:ro, ./definitions.json:/etc/definitions.json:ro, two:/data]
  three:
    <<: *server
    depends_on: [one]
    environment: { SERVER_NAME: three }
    ports: ["127.0.0.1:4224:4222", "127.0.0.1:8224:8222"]
    volumes: [./cluster.conf:/etc/midge.conf:ro, ./definitions.json:/etc/definitions.json:ro, three:/data]

volumes: { one: , two: , three: }
