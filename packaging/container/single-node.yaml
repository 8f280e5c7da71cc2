# The settings of the image's default single-node cluster. CHRONOS_SERVER_* variables override them.
node:
  listen: 0.0.0.0:7400
  advertise: 127.0.0.1:7400
  peer_listen: 127.0.0.1:7402
worker:
  drain_timeout: 5s  # Docker and Podman kill a container 10 seconds after they ask it to stop.
