# A three-node cluster on one host. docs/install.md shows how to create the two secrets and start it.
# NODE1_IMAGE to NODE3_IMAGE change one node at a time, as in docs/guides/rolling-upgrade.md.
name: tidemark

x-container: &container
  image: tidemark
  pull_policy: never
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *container
  depends_on:
    init:
      condition: service_completed_successfully
  secrets: [cluster_secret]
  restart: unless-stopped
  # A node is unhealthy while it cannot serve, as when it is cut off from the other two.
  healthcheck:
    test: [CMD, curl, -fsS, --noproxy, "*", "http://127.0.0.1:6041/ready"]
    interval: 5s
    timeout: 5s
    start_period: 5m
  # A stop transfers leaderships and flushes every vgroup.
  stop_grace_period: 5m
  # The server budgets half of this. Without a limit, each node would take half of the host's memory.
  mem_limit: ${NODE_MEMORY:-2g}
  ulimits:
    nofile: 65536

x-settings: &settings
  TIDEMARK_CLUSTER_SECRET_FILE: /run/secrets/cluster_secret
  # Any node that has lost its volume rejoins through the others.
  TIDEMARK_JOIN: node1:6030,node2:6030,node3:6030

services:
  # Creates the cluster in node1's volume, unless one of the three volumes holds data.
  init:
    <<: *container
    build: ../..
    pull_policy: build
    command: [init, /mnt/node2, /mnt/node3]
    environment:
      TIDEMARK_ADVERTISE: node1:6030
      TIDEMARK_CLUSTER_SECRET_FILE: /run/secrets/cluster_secret
      TIDEMARK_ROOT_PASSWORD_FILE: /run/secrets/root_password
    secrets: [cluster_secret, root_password]
    volumes: ["node1:/var/lib/tidemark", "node2:/mnt/node2:ro", "node3:/mnt/node3:ro"]
    network_mode: none
    healthcheck:
      disable: true

  node1:
    <<: *node
    image: ${NODE1_IMAGE:-tidemark}
    hostname: node1
    environment:
      <<: *settings
      TIDEMARK_ADVERTISE: node1:6030
    ports: ["127.0.0.1:6030:6030", "127.0.0.1:6041:6041"]
    volumes: ["node1:/var/lib/tidemark"]

  node2:
    <<: *node
    image: ${NODE2_IMAGE:-tidemark}
    hostname: node2
    environment:
      <<: *settings
      TIDEMARK_ADVERTISE: node2:6030
    ports: ["127.0.0.1:6130:6030", "127.0.0.1:6141:6041"]
    volumes: ["node2:/var/lib/tidemark"]

  node3:
    <<: *node
    image: ${NODE3_IMAGE:-tidemark}
    hostname: node3
    environment:
      <<: *settings
      TIDEMARK_ADVERTISE: node3:6030
    ports: ["127.0.0.1:6230:6030", "127.0.0.1:6241:6041"]
    volumes: ["node3:/var/lib/tidemark"]

volumes:
  node1:
  node2:
  node3:

secrets:
  cluster_secret:
    file: secrets/cluster_secret
  root_password:
    file: secrets/root_password
