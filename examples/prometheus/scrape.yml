# An example Prometheus configuration that scrapes every node of a Chronos cluster and loads the alerts.
# Validate it with "promtool check config scrape.yml".

global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

alerting:
  alertmanagers:                    # alertmanager.yml is an example of its configuration
    - static_configs:
        - targets: [127.0.0.1:9093]

scrape_configs:
  - job_name: chronos               # use one job per cluster; the alerts group by this label
    scheme: https                   # use http if the nodes have no TLS
    tls_config:
      ca_file: /etc/prometheus/chronos-ca.pem  # the cluster's CA: DATA_DIR/pki/ca.crt, or the tls.ca file
    authorization:                  # omit this if authentication is off
      # chronos token create prometheus --role viewer >chronos.token
      credentials_file: /etc/prometheus/chronos.token
    static_configs:
      - targets:                    # the client address of every node
          - 10.0.0.1:7400
          - 10.0.0.2:7400
          - 10.0.0.3:7400
        labels:
          app: chronos              # lets ChronosNoLeader recognize a cluster that is entirely down
