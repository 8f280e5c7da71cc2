# The settings of the image's default single-node cluster. CHRONOS_SERVER_* variables override them.
node:
  listen: 0.0.0.0:7400
  advertise: 127.0.0.1:7400
  peer_listen: 127.0.0.1:7402
worker:
  drain_timeout: 5s  # The stop timeout of the container must exceed this time plus the kill_grace of the jobs.
