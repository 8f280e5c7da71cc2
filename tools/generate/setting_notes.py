"""Facts about settings that are too long for --help. They follow the help text in docs/reference/configuration.md."""

NOTES = {
    "node.id": "The ids in `cluster.members` have the same range.",
    "node.data_dir": "See [Data directory](server.md#data-directory).",
    "node.listen": "The member's client address is this node's `client_address` in `cluster.members`.",
    "node.peer_listen": "The member's address is this node's `address` in `cluster.members`.",
    "node.advertise": "The node reports this address to clients and workers.",
    "node.advertise_peer": "The other nodes connect to this address. A wildcard is an address such as `0.0.0.0`.",
    "cluster.name": "It has 1 to 64 of the characters `A-Za-z0-9._-`. Changing it later has no effect.",
    "cluster.hold_level": "See [Upgrade](../operations/upgrade.md).",
    "cluster.raft.election_timeout": "It must be at least twice `heartbeat_timeout`. Each wait is chosen at random.",
    "cluster.raft.snapshot_interval": "A snapshot makes the state durable, so that the log before it can be deleted. "
                                      "This is the minimum interval.",
    "cluster.raft.snapshot_threshold": "The node also keeps up to this many applied entries in memory, for slow "
                                       "followers.",
    "cluster.raft.log_bytes_max": "It must be at least `log_bytes_kept` plus two segments.",
    "cluster.raft.log_bytes_kept": "A follower that is within this distance catches up without a copy of the whole "
                                   "state.",
    "cluster.raft.lease_reads": "Reads stay linearizable only if the nodes' clocks drift by less than "
                                "`lease_drift_ppm`.",
    "cluster.raft.lease_drift_ppm": "Only `lease_reads` uses it.",
    "limits.pending_proposals": "Each node counts the writes of its own clients.",
    "limits.commit_timeout": 'If no leader accepted the write, the result is "not submitted". A shorter deadline of '
                             "the client takes precedence.",
    "limits.uncommitted_bytes": "Further writes wait, up to `limits.pending_proposals`.",
    "limits.uncommitted_entries": "Further writes wait, up to `limits.pending_proposals`.",
    "limits.message_bytes": "It applies to requests, including HTTP bodies.",
    "limits.jobs_per_call": "It also applies to `RetryJobs`.",
    "limits.watch_events": "See [Lists and watches](consistency.md#lists-and-watches).",
    "limits.connections": 'Further connections are closed at once: the client reports `UNAVAILABLE` with "Socket '
                          'closed" or "reset", and the node logs the reason. The node warns if it has too few '
                          "[file descriptors](resource-use.md#file-descriptors-and-other-limits).",
    "limits.connections_per_address": "An address is one IPv4 address or one IPv6 /64 network. This keeps one host "
                                      "from using all of `limits.connections`.",
    "wal.segment_bytes": "It must be a multiple of 4KiB.",
    "storage.reserve_bytes": "This is the disk of the data directory. If 5% of its file system is more, that applies "
                             "instead. 0 disables the check. The error is `RESOURCE_EXHAUSTED`.",
    "backup.schedule": "At most one backup is written every 10 seconds. See [Scheduled "
                       "backups](../operations/backup-and-restore.md#scheduled-backups).",
    "backup.dir": "It must exist, be writable and lie outside the data directory.",
    "worker.enabled": "Its id is `node<id>`.",
    "worker.slots": "The automatic value is 4 for each CPU, and HTTP jobs then have at least 100 separate slots.",
    "worker.labels": "In the file, `worker.labels` is a mapping. A worker has at most 32 labels.",
    "worker.heartbeat_interval": "The node sends this value to every worker that connects to it.",
    "worker.lease": "It must be at least twice `worker.heartbeat_interval`. The node sends it to every worker that "
                    "connects to it.",
    "worker.lost_after": "It must be at least `worker.lease`. A job's own `lost_after` takes precedence.",
    "worker.cron_grace": "`worker.drain_grace` limits it too. It also applies to other jobs with `like_cron`.",
    "worker.complete_after_stop": "Set it only if no command exits with 0 when it is interrupted. It does not apply to "
                                  "`@reboot` entries.",
    "worker.drain_grace": "See [Worker rules](worker-rules.md#jobs-that-a-drain-stops).",
    "worker.data_dir": "It applies to this node's own worker.",
    "worker.keep_jobs": "See [Restarting without interrupting "
                        "jobs](../guide/workers.md#restarting-without-interrupting-jobs).",
    "worker.no_cron_guards": "The worker then runs each line as written. See [Skipped "
                             "commands](job-environment.md#skipped-commands).",
    "worker.scope_users": "See [The user of a job](../guide/teams.md#the-user-of-a-job).",
    "worker.trusted_jobs": "See [The user of a job](../guide/teams.md#the-user-of-a-job).",
    "worker.users": "See [Running jobs as other users](../guide/workers.md#running-jobs-as-other-users).",
    "worker.cgroup": "See [cgroups](resource-use.md#cgroups).",
    "worker.container_images": "Without this setting, the worker runs no container jobs.",
    "notify.task_delay": "See [Tasks](notification-delivery.md#tasks).",
    "notify.heartbeat": "It is an `http` or `https` URL. See [External "
                        "heartbeat](../operations/monitoring.md#external-heartbeat).",
    "notify.allow_addresses": "It lists up to 32 addresses or ranges. Public addresses are always allowed.",
    "notify.proxy": "See [Using a proxy](../guide/notifications.md#using-a-proxy).",
    "notify.smtp": "See [Email](../guide/notifications.md#email).",
    "notify.smtp_password_file": "Only the first line is used.",
    "notify.mail_from": "It is required with `notify.smtp`.",
    "tls.cert": "See [TLS](../operations/tls.md).",
    "tls.ca_dir": "See [Providing the CA](../operations/tls.md#providing-the-ca).",
    "tls.hosts": "It lists up to 4 names.",
    "security.admin_token_file": "See [Providing the CA](../operations/tls.md#providing-the-ca).",
    "security.debug": "This includes `perf`. It matters only with TLS, because the keys are then in memory.",
    "security.development": "See [A node for development](server.md#a-node-for-development).",
    "security.tokens": "See [Authentication](../operations/security.md#authentication).",
    "member": "The file has `cluster.members` instead, a list of `{id, address, client_address}`, which these flags "
              "replace. There may be up to 15 members, and the default is this node alone. `--bootstrap` forms the "
              "cluster from them, and later starts use them only to find the other nodes.",
    "bootstrap": "Use it only for the first start.",
    "new-admin-token": "It also turns authentication on.",
    "config": "The short form is `-c`.",
}
