# Values for the official NATS Helm chart that run a JetStream cluster of three Midge servers. See docs/kubernetes.md.
container:
  image:
    # Replace this with the image that you built from deploy/Dockerfile and pushed.
    fullImageName: registry.example.com/midge:VERSION
  resources:
    requests: { cpu: "1", memory: 1Gi }
    # Midge reads this limit from its cgroup, and slows publishers instead of exceeding it. See docs/memory.md.
    limits: { memory: 1Gi }

podTemplate:
  merge:
    spec:
      # The image does not run as root. fsGroup makes the volume writable, and with one user for all containers the
      # reloader can read the PID file and signal the server.
      securityContext:
        runAsUser: 4222
        runAsGroup: 4222
        fsGroup: 4222
        fsGroupChangePolicy: OnRootMismatch

config:
  cluster:
    enabled: true
    replicas: 3
  jetstream:
    enabled: true
    fileStore:
      pvc:
        size: 10Gi
