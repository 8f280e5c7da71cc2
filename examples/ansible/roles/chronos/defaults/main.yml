---
# The Debian package, as a path on the control machine. site.yml installs it only on hosts that lack
# Chronos. upgrade.yml and downgrade.yml install it on all hosts.
chronos_package: ""

# The address at which the other machines reach a node, without a port. Every node needs one.
chronos_address: ""

# The users that jobs may run as, besides chronos-jobs. Crontab entries do not need this.
chronos_users: []

# Other settings for /etc/chronos/chronos.yaml, such as {worker: {slots: 16}}.
chronos_settings: {}

# The notifiers by name. Each has one of the keys webhook, slack and email. A webhook can also have a secret.
chronos_notifiers: {}

# If true, a notifier that fails its test stops the run. If false, the failure is only reported.
chronos_notifier_test_fatal: true

# If true, Chronos runs the host's crontabs in place of cron. If false, the role does not change who runs them.
chronos_replace_cron: false

# Only true is accepted. A host always fails before a playbook would start its stopped crontab entries.
chronos_stopped_entries_fatal: true

# The id of the lost node that a new node replaces.
chronos_replaces: 0

# How long a drain lets jobs run before it stops them.
chronos_drain_timeout: 10m

# Only true is accepted. A patch night never upgrades Chronos, even if an apt repository has a newer package.
chronos_patch_keeps_release: true

# The alarms that do not stop a playbook, such as [task_failing].
chronos_ignored_alarms: []

# The ids of the drained workers that do not stop the patch night or the upgrade of other hosts.
chronos_ignored_drains: []

# The directory on a node that receives the backups before an upgrade and before it is finalized.
chronos_backup_dir: /var/backups

# How long to wait for a host or for the cluster to become healthy.
chronos_wait_seconds: 180
