# Three nodes and a worker, with TLS and tokens. See docs/operations/containers.md.
#
#   docker compose up -d
#   docker compose exec node1 cat /etc/chronos/credentials/admin-token    # for https://localhost:7400/
name: chronos

x-service: &service
  image: ${CHRONOS_IMAGE:-chronos:0.10.0}
  restart: unless-stopped
  stop_grace_period: 50s  # This must be longer than CHRONOS_WORKER_DRAIN plus CHRONOS_WORKER_GRACE.
  depends_on:
    credentials:
      condition: service_completed_successfully

x-node-settings: &node-settings
  CHRONOS_SERVER_BOOTSTRAP: "true"
  CHRONOS_SERVER_MEMBER: 1=node1:7402,node1:7400 2=node2:7402,node2:7400 3=node3:7402,node3:7400
  CHRONOS_SERVER_NODE_LISTEN: 0.0.0.0:7400
  CHRONOS_SERVER_NODE_PEER_LISTEN: 0.0.0.0:7402
  CHRONOS_SERVER_TLS_CA_DIR: /etc/chronos/credentials
  CHRONOS_SERVER_SECURITY_ADMIN_TOKEN_FILE: /etc/chronos/credentials/admin-token
  CHRONOS_SERVER_SECURITY_WORKER_TOKEN_FILE: /etc/chronos/credentials/worker-token
  # A job on a node could read the CA key.
  CHRONOS_SERVER_WORKER_ENABLED: "false"

services:
  # Creates the CA and the tokens on the first start, and copies the worker's share to a separate volume.
  credentials:
    image: ${CHRONOS_IMAGE:-chronos:0.10.0}
    network_mode: none
    working_dir: /etc/chronos/credentials
    entrypoint: [sh, -c, "chronos credentials . && cp ca.crt worker-token /data"]
    volumes:
      - node-credentials:/etc/chronos/credentials
      - worker-credentials:/data

  node1:
    <<: *service
    command: [server]
    environment:
      <<: *node-settings
      CHRONOS_SERVER_NODE_ID: 1
    ports: ["127.0.0.1:7400:7400"]
    volumes: ["node1:/data", "node-credentials:/etc/chronos/credentials:ro"]

  node2:
    <<: *service
    command: [server]
    environment:
      <<: *node-settings
      CHRONOS_SERVER_NODE_ID: 2
    ports: ["127.0.0.1:7410:7400"]
    volumes: ["node2:/data", "node-credentials:/etc/chronos/credentials:ro"]

  node3:
    <<: *service
    command: [server]
    environment:
      <<: *node-settings
      CHRONOS_SERVER_NODE_ID: 3
    ports: ["127.0.0.1:7420:7400"]
    volumes: ["node3:/data", "node-credentials:/etc/chronos/credentials:ro"]

  worker:
    <<: *service
    command: [worker]
    environment:
      CHRONOS_TLS_CA: /etc/chronos/credentials/ca.crt
      CHRONOS_WORKER_TOKEN_FILE: /etc/chronos/credentials/worker-token
      CHRONOS_WORKER_NODE: node1:7400,node2:7400,node3:7400
      CHRONOS_WORKER_ID: worker1
      CHRONOS_WORKER_DRAIN: 30s
      CHRONOS_WORKER_GRACE: 15s
    volumes: ["worker:/data", "worker-credentials:/etc/chronos/credentials:ro"]

volumes:
  node-credentials:
  worker-credentials:
  node1:
  node2:
  node3:
  worker:
