---
# roles/chronos/defaults/main.yml describes the variables.
chronos_nodes:
  hosts:
    server1: {chronos_address: 10.0.0.1}
    server2: {chronos_address: 10.0.0.2}
    server3: {chronos_address: 10.0.0.3}
chronos_workers:
  hosts:
    server4:
all:
  vars:
    chronos_package: chronos_0.10.0_amd64.deb
    chronos_replace_cron: true
    chronos_notifiers:
      ops: {webhook: "https://example.com/hooks/chronos"}
