# The settings of the image's option --dev. CHRONOS_SERVER_* variables and options override them.
cluster:
  name: dev
node:
  listen: 0.0.0.0:7400  # The engine forwards a published port to the container's own address.
  advertise: 127.0.0.1:7400
  peer_listen: 127.0.0.1:7402
security:
  development: true
  session_lifetime: 30d
worker:
  trusted_jobs: true  # The jobs of every token run as the node's user.
  # The job of a killed application worker returns after the lease. If the forwarder resets the worker's connections
  # instead of closing them, the job returns after lost_after.
  heartbeat_interval: 1s
  lease: 5s
  lost_after: 30s
  # Docker and Podman kill a container 10 seconds after they ask it to stop.
  drain_timeout: 2s
  drain_grace: 4s
  forward_output: "off"  # The output of jobs would push the instructions out of the terminal.
  # Most engines give the developer's computer a private address. Rootless Podman with pasta uses 169.254.1.2, and
  # OrbStack the last three, depending on its version. Their ranges stay blocked, because two of them contain the
  # metadata services of clouds.
  http_allow: 127.0.0.0/8,10.0.0.0/8,172.16.0.0/12,192.168.0.0/16,169.254.1.2,0.250.250.254,198.19.248.254,fd07:b51a:cc66:f0::fe
notify:
  allow_addresses: 127.0.0.0/8,10.0.0.0/8,172.16.0.0/12,192.168.0.0/16,169.254.1.2,0.250.250.254,198.19.248.254,fd07:b51a:cc66:f0::fe
log:
  level: warn
