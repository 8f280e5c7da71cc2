# An example Alertmanager configuration for the alerts in alerts.yml. Each team receives the alerts of its own queues
# and schedules, and the platform's pager receives only the critical problems of the cluster and of the platform's queues.
# To test a route: amtool config routes test --config.file alertmanager.yml queue=billing severity=critical

route:
  receiver: platform-chat           # everything that no route below matches
  group_by: [job, queue, alertname] # a new alert does not wait for the group_interval of another
  group_wait: 10s
  routes:                           # the first route that matches applies
    - receiver: billing-team
      matchers: ['queue =~ "billing(\\..*)?"']
    - receiver: mail-team
      matchers: ['queue = "mail"']
    - receiver: platform-pager      # the platform's own queues
      matchers: ['queue = "platform"', 'severity = "critical"']
    - receiver: platform-chat       # a queue without a team must not reach the pager either
      matchers: ['queue != ""']
    - receiver: platform-pager
      matchers: ['severity = "critical"']

receivers:                          # replace these with your own integrations
  - name: billing-team
    webhook_configs: [{url: "https://chat.example.com/hooks/billing"}]
  - name: mail-team
    webhook_configs: [{url: "https://chat.example.com/hooks/mail"}]
  - name: platform-chat
    webhook_configs: [{url: "https://chat.example.com/hooks/platform"}]
  - name: platform-pager
    webhook_configs: [{url: "https://pager.example.com/hooks/platform"}]
