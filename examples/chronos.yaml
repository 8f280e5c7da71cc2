# One file for all three nodes of a cluster, with every setting at its default.
#
#   chronos server --config examples/chronos.yaml --node.id 1 --node.data_dir ./data/1 --bootstrap
#   chronos server --config examples/chronos.yaml --node.id 2 --node.data_dir ./data/2 --bootstrap
#   chronos server --config examples/chronos.yaml --node.id 3 --node.data_dir ./data/3 --bootstrap
#
# Every setting is also a flag of the same name, and flags win. What a node would use:
#   chronos server --config examples/chronos.yaml --print-config
# What each one means: docs/reference/configuration.md. Durations: 150ms, 5s, 1h30m. Sizes: 64KiB, 10MB.

node:
  id: 1                          # which of the members this is
  data_dir: ./chronos-data       # log, vote, state, worker's files; belongs to one node for ever
  # listen: 127.0.0.1:7400       # default: this member's client_address
  # peer_listen: 127.0.0.1:7402  # default: this member's address
  # advertise: 127.0.0.1:7400    # what others are told; default: this member's client_address
  # advertise_peer: 127.0.0.1:7402 # the same for peers; default: peer_listen

cluster:
  name: chronos                  # goes into the cluster's id at --bootstrap
  members:                       # who forms the cluster; later only where to look first
    - {id: 1, address: "127.0.0.1:7402", client_address: "127.0.0.1:7400"}
    - {id: 2, address: "127.0.0.1:7412", client_address: "127.0.0.1:7410"}
    - {id: 3, address: "127.0.0.1:7422", client_address: "127.0.0.1:7420"}
  raft:
    profile: lan                 # wan: heartbeat 500ms, election 1s to 2s
    heartbeat_timeout: 50ms
    election_timeout: 150ms      # the shortest; the longest is twice it
    snapshot_interval: 30s
    snapshot_threshold: 1000
    liveness_window: 3s
    log_bytes_max: 256MiB
    log_bytes_kept: 64MiB        # behind the durable state, for slow followers
    lease_reads: false
    lease_drift_ppm: 10000

limits:
  pending_proposals: 256
  commit_timeout: 5s
  uncommitted_bytes: 64MiB
  uncommitted_entries: 16384
  message_bytes: 4MiB
  jobs_per_call: 1000
  watch_events: 65536
  watches: 1000
  log_streams: 1000
  lists: 256
  worker_streams: 10000
  connections: 16384
  connections_per_address: 4096
  peer_connections: 64

wal:
  segment_bytes: 16MiB

storage:
  reserve_bytes: 256MiB          # with less free, new work is refused
  scrub_interval: 1d

# The cluster writes backups by itself when both are given. Times are UTC.
backup:
  # schedule: '@every 6h'
  # dir: /mnt/backups/chronos
  keep: 7

worker:
  enabled: true
  slots: 0                       # 0 = four for each processor
  # labels: {zone: a}
  heartbeat_interval: 5s
  lease: 15s
  lost_after: 2m                 # jobs that may begin again do so elsewhere
  drain_timeout: 30s
  # data_dir: ./chronos-data/worker
  keep_jobs: false               # true: a restart of the service leaves running jobs alone
  # users: backup,deploy         # as whom jobs may ask to run; needs root
  # cgroup: /sys/fs/cgroup/chronos  # for jobs with limits; default: its own, when delegated
  # default_user: nobody         # as whom the others run; default: as the server
  no_new_privileges: false       # true: sudo and other set-user-id programs do not work in jobs

# Messages to the world outside.
# notify:
#   heartbeat: https://example.com/KEY  # called every minute while the cluster works
#   allow_addresses: 10.0.0.0/8    # receivers that are not public
#   ca: /etc/chronos/receivers.pem # authorities of their certificates
#   smtp: smtp://mail.example.com:587  # for mails
#   smtp_user: chronos
#   smtp_password_file: /etc/chronos/smtp-password
#   mail_from: chronos@example.com

# TLS for clients and workers; with ca they must have certificates of it.
# tls:
#   cert: /etc/chronos/node.pem
#   key: /etc/chronos/node.key
#   ca: /etc/chronos/ca.pem
#   peers: required              # between nodes, too

# Addresses other than loopback are refused until this says that the network is closed, or until
# tls.ca and tls.peers close the ports to strangers.
security:
  insecure_bind: false
  debug: false                   # true: gdb and perf of the same user see a server that has keys
  tokens: false                  # true: a cluster that is formed asks everybody for a token

log:
  level: info
  format: text
