# A configuration shared by all three nodes of a cluster, with every setting at its default.
#
#   chronos server --config examples/chronos.yaml --node.id 1 --node.data_dir ./data/1 --bootstrap
#   chronos server --config examples/chronos.yaml --node.id 2 --node.data_dir ./data/2 --bootstrap
#   chronos server --config examples/chronos.yaml --node.id 3 --node.data_dir ./data/3 --bootstrap
#
# Every setting is also a flag of the same name, and flags take precedence. To print the effective settings:
#   chronos server --config examples/chronos.yaml --print-config
# docs/reference/configuration.md describes each setting. Durations: 150ms, 5s, 1h30m. Sizes: 64KiB, 10MB.

node:
  id: 1                          # this node's id in cluster.members
  data_dir: ./chronos-data       # log, vote, state and worker files; never reuse it for another node
  # listen: 127.0.0.1:7400       # default: this member's client_address
  # peer_listen: 127.0.0.1:7402  # default: this member's address
  # advertise: 127.0.0.1:7400    # address given to clients; default: this member's client_address
  # advertise_peer: 127.0.0.1:7402 # address given to peers; default: peer_listen

cluster:
  name: chronos                  # the cluster id is derived from it at --bootstrap
  hold_level: 0                  # do not rise above this feature level until "chronos cluster finalize"
  members:                       # the initial members; after bootstrap, only a list of addresses to try
    - {id: 1, address: "127.0.0.1:7402", client_address: "127.0.0.1:7400"}
    - {id: 2, address: "127.0.0.1:7412", client_address: "127.0.0.1:7410"}
    - {id: 3, address: "127.0.0.1:7422", client_address: "127.0.0.1:7420"}
  raft:
    profile: lan                 # wan: heartbeat 500ms, election 1s to 2s
    heartbeat_timeout: 50ms
    election_timeout: 150ms      # the minimum; the maximum is twice as long
    snapshot_interval: 30s
    snapshot_threshold: 1000
    liveness_window: 3s
    log_bytes_max: 256MiB
    log_bytes_kept: 64MiB        # log kept after a snapshot, for slow followers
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
  metric_schedules: 1000
  log_streams: 1000
  lists: 256
  worker_streams: 10000
  connections: 16384
  connections_per_address: 4096
  peer_connections: 64

wal:
  segment_bytes: 16MiB

storage:
  reserve_bytes: 256MiB          # new work is rejected if less space is free
  scrub_interval: 1d

# The leader writes backups to dir. Without it, the packaged service keeps two in /var/lib/chronos-backups.
backup:
  enabled: true
  # dir: /mnt/backups/chronos
  # schedule: '47 17 */6 * * *'  # in UTC; second 47, so that the runs of that minute have finished
  # keep: 28
  # default_dir: /var/lib/chronos-backups  # the packaged service sets it

worker:
  enabled: true
  slots: 0                       # 0 = four per CPU, and 100 more for HTTP jobs
  # labels: {zone: a}
  # queues: default,reports      # run only the jobs of these queues
  heartbeat_interval: 5s
  lease: 15s
  lost_after: 2m                 # jobs of an unreachable worker are requeued after this time
  drain_timeout: 30s
  drain_grace: 1h                # lets the jobs that a drain stops use their whole kill_grace
  cron_grace: 90s                # a crontab entry has at least this long to exit, as under cron
  complete_after_stop: false     # if true, a stopped command that exits with 0 does not run again
  # data_dir: ./chronos-data/worker
  keep_jobs: false               # if true, running jobs survive a restart of the service
  # users: backup,deploy         # users that jobs may run as; requires root
  # cgroup: /sys/fs/cgroup/chronos  # for resource limits; default: the worker's cgroup, if delegated
  # default_user: nobody         # user for jobs that name none; default: the server's user
  # scope_users: billing.*=billing  # accounts for the jobs of scoped tokens; requires root
  trusted_jobs: false            # if true, the jobs of all tokens share the default user
  # container_images: registry.example.com/team/*  # enables container jobs with these images
  # container_mounts: /srv/data,/etc/ssl:ro  # host paths that container jobs may mount
  no_new_privileges: false       # if true, jobs cannot use sudo or other setuid programs
  no_cron_guards: false          # if true, crontab lines are not rewritten to recognize guards and locks
  # http_allow: 10.0.0.0/8       # private addresses that HTTP jobs may call
  # http_ca: /etc/chronos/internal-ca.pem   # CAs for HTTP jobs (default: the system's)
  # forward_output: /var/log/chronos/jobs.jsonl  # or stdout; job output as JSON lines

# Notifications.
# notify:
#   public_url: https://chronos.example.com  # the dashboard's URL, for links in notifications
#   alarm_delay: 30s               # shorter alarms, such as a restart, are not reported
#   task_delay: 30s                # the failures of a task within this time form one notification
#   heartbeat: https://example.com/KEY  # requested every minute while the cluster is working
#   allow_addresses: 10.0.0.0/8    # non-public addresses that webhooks may use
#   ca: /etc/chronos/receivers.pem # CA certificates for verifying receivers
#   proxy: http://proxy.example.com:3128  # proxy for webhooks and the heartbeat
#   no_proxy: 10.0.0.0/8           # receivers that are reached without the proxy
#   proxy_resolves: false          # true: the proxy resolves names and must block private addresses
#   smtp: smtp://mail.example.com:587  # mail server for email notifications
#   smtp_user: chronos
#   smtp_password_file: /etc/chronos/smtp-password
#   sendmail: false                # true: without smtp, use this host's sendmail
#   mail_from: chronos@example.com

# Without a key file, a backup or a data directory is sufficient to decrypt the secrets.
# secrets:
#   key_file: /etc/chronos/secrets.key  # the same on all nodes; created with: openssl rand -base64 32

# TLS for clients and workers. If ca is set, they must present a certificate signed by that CA.
# tls:
#   cert: /etc/chronos/node.pem
#   key: /etc/chronos/node.key
#   ca: /etc/chronos/ca.pem
#   ca_dir: /etc/chronos/credentials  # instead of cert, key and ca: issue the certificate from this CA
#   hosts: chronos.example.com   # additional names for a certificate that the node issues
#   automatic: false             # true: a new cluster creates its CA even on a loopback address
#   peers: required              # also use TLS between nodes
#   public_cert: /etc/chronos/chronos.example.com.pem   # for browsers; also works with automatic certificates
#   public_key: /etc/chronos/chronos.example.com.key

# A node listens only on loopback addresses unless insecure_bind declares the network trusted, or
# the port uses TLS with client certificates or tokens.
security:
  insecure_bind: false
  # local_users: www-data        # on loopback without authentication: users besides its own and root
  development: false             # for development in a container: tokens, but no TLS
  debug: false                   # if true, gdb and perf can attach to a server that holds TLS keys
  tokens: false                  # if true, a new cluster starts with authentication enabled
  session_lifetime: 8h           # a login to the dashboard expires after this long
  # trusted_proxies: 10.0.0.9    # reverse proxies whose X-Forwarded-For header names the client
  # admin_token_file: /etc/chronos/credentials/admin-token    # the first tokens of a new cluster
  # worker_token_file: /etc/chronos/credentials/worker-token

# Single sign-on. "chronos login-rule create" decides who may log in.
# oidc:
#   issuer: https://login.example.com
#   client_id: chronos
#   client_secret_file: /etc/chronos/oidc-secret
#   scopes: email,profile,groups
#   ci_issuers: https://token.actions.githubusercontent.com
#   ca: /etc/chronos/oidc-ca.crt
#   proxy: http://proxy.example.com:3128
#   issuer_ca: https://token.actions.githubusercontent.com=system
#   issuer_proxy: https://login.example.com=none

log:
  level: info
  format: text
