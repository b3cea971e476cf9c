# Three nodes on one machine, for development: docker compose --file deploy/compose.yaml up --wait
#
# They speak plain text and ask for no token, so their ports are published on loopback only. The image comes from
# deploy/release. docs/deploy.md has the steps.
name: rejoin

x-node: &node
  image: rejoin:0.6.0
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges:true]
  # A node that has left its cluster exits with status 0, and stays down.
  restart: on-failure
  stop_grace_period: 60s
  healthcheck:
    test: [CMD, rejoin, cluster, status]
    interval: 5s
    # The first success ends this period. The node itself ends a start that has stalled.
    start_period: 168h

x-environment: &environment
  REJOIN_PLAIN_TEXT: private-network
  REJOIN_MEMBERS: n1=n1:7101,n2=n2:7101,n3=n3:7101
  REJOIN_CLIENT: 0.0.0.0:7001
  REJOIN_PEER: 0.0.0.0:7101
  REJOIN_METRICS: 0.0.0.0:9464
  REJOIN_METRICS_OPEN: "true"
  REJOIN_START_STALL_TIMEOUT: 15m

# Clients learn REJOIN_ADVERTISE_CLIENT from the ring. These addresses suit clients on the host; for clients in other
# containers of this project, use n1:7001, n2:7001 and n3:7001.
services:
  n1:
    <<: *node
    environment:
      <<: *environment
      REJOIN_NODE: n1
      REJOIN_ADVERTISE_PEER: n1:7101
      REJOIN_ADVERTISE_CLIENT: 127.0.0.1:7001
    ports: ["127.0.0.1:7001:7001"]
    volumes: [n1:/var/lib/rejoin]
  n2:
    <<: *node
    environment:
      <<: *environment
      REJOIN_NODE: n2
      REJOIN_ADVERTISE_PEER: n2:7101
      REJOIN_ADVERTISE_CLIENT: 127.0.0.1:7002
    ports: ["127.0.0.1:7002:7001"]
    volumes: [n2:/var/lib/rejoin]
  n3:
    <<: *node
    environment:
      <<: *environment
      REJOIN_NODE: n3
      REJOIN_ADVERTISE_PEER: n3:7101
      REJOIN_ADVERTISE_CLIENT: 127.0.0.1:7003
    ports: ["127.0.0.1:7003:7001"]
    volumes: [n3:/var/lib/rejoin]

volumes:
  n1:
  n2:
  n3:
