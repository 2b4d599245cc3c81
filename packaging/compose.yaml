# Three nodes that find each other. They wait for `aspen-node init`; see docs/installation.md.
name: aspen

x-node: &node
  build:
    context: ..
    dockerfile: packaging/Dockerfile
  environment:
    ASPEN_COOKIE: ${ASPEN_COOKIE:?set it to a random text, or write it into packaging/.env}
    ASPEN_DISCOVER: lan
    ASPEN_REPLACE_LOST: "true"
    # The default is a quarter of the machine, which these nodes share.
    ASPEN_MEMORY_BYTES_MAX: "268435456"
    ASPEN_OPS_LISTEN: "[::]:9800"
    ASPEN_OPS_PUBLIC: "true"
    # Automatic backups; see docs/backups.md.
    # ASPEN_BACKUP_TO: s3://bucket/aspen
    # ASPEN_BACKUP_CONTINUOUS: "true"
    # AWS_REGION: us-east-1
    # AWS_ACCESS_KEY_ID: ${AWS_ACCESS_KEY_ID}
    # AWS_SECRET_ACCESS_KEY: ${AWS_SECRET_ACCESS_KEY}
  healthcheck:
    test: [CMD, aspen, --ticket-file, /data/node/ticket, node, list]
    interval: 15s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  restart: unless-stopped
  stop_grace_period: 45s

services:
  node1:
    <<: *node
    command: [--id=1, "--advertise=node1:7400"]
    volumes: ["node1:/data"]
  node2:
    <<: *node
    command: [--id=2, "--advertise=node2:7400"]
    volumes: ["node2:/data"]
  node3:
    <<: *node
    command: [--id=3, "--advertise=node3:7400"]
    volumes: ["node3:/data"]

volumes:
  node1:
  node2:
  node3:
