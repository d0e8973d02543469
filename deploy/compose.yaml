# Three voters on one machine, at https://localhost:8443, :8444 and :8445. The manual is docs/operate/compose.md.
#
#   docker compose up -d
#   docker compose exec node1 sallyport node list --data-dir /var/lib/sallyport
name: sallyport

x-container: &container
  image: ${SALLYPORT_IMAGE:-ghcr.io/sallyport-gateway/sallyport:0.9.0}
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *container
  restart: unless-stopped
  # Calls drain for up to 30 seconds.
  stop_grace_period: 60s
  environment:
    SALLYPORT_DATA_DIR: /var/lib/sallyport
    # node1 creates a cluster only after the others confirm that they have none, so start all three together.
    SALLYPORT_BOOTSTRAP: "true"
    SALLYPORT_JOIN: node1:7443,node2:7443,node3:7443
  healthcheck:
    test: [CMD, /usr/bin/sallyport, node, status, --data-dir=/var/lib/sallyport]
    interval: 5s
    start_period: 2m

# Creates a single-use join token, valid for ten minutes, through the admin socket in a voter's volume.
# The tokens are mounted at /var/lib/sallyport here because a new volume gets its owner from the image's directory.
x-token: &token
  <<: *container
  restart: on-failure
  network_mode: none
  volumes: ["tokens:/var/lib/sallyport", "node1:/voter:ro"]
  depends_on:
    node1: {condition: service_healthy}

services:
  node1:
    <<: *node
    hostname: node1
    command:
      - node
      - start
      - --name=node1
      - --advertise=https://localhost:8443
      - --cluster-advertise=node1:7443
      - --gossip-advertise=node1:7444
      - --join-token-file=/tokens/node1
    ports: ["127.0.0.1:8443:8443/tcp", "127.0.0.1:8443:8443/udp"]
    volumes: ["node1:/var/lib/sallyport", "tokens:/tokens:ro"]

  node2:
    <<: *node
    hostname: node2
    command:
      - node
      - start
      - --name=node2
      - --advertise=https://localhost:8444
      - --cluster-advertise=node2:7443
      - --gossip-advertise=node2:7444
      - --join-token-file=/tokens/node2
    ports: ["127.0.0.1:8444:8443/tcp", "127.0.0.1:8444:8443/udp"]
    volumes: ["node2:/var/lib/sallyport", "tokens:/tokens:ro"]

  node3:
    <<: *node
    hostname: node3
    command:
      - node
      - start
      - --name=node3
      - --advertise=https://localhost:8445
      - --cluster-advertise=node3:7443
      - --gossip-advertise=node3:7444
      - --join-token-file=/tokens/node3
    ports: ["127.0.0.1:8445:8443/tcp", "127.0.0.1:8445:8443/udp"]
    volumes: ["node3:/var/lib/sallyport", "tokens:/tokens:ro"]

  # Needed only when node1 has lost its volume: docker compose run --rm token1
  token1:
    <<: *token
    profiles: [repair]
    command: [node, token, create, --role=voter, --data-dir=/voter, --file=/var/lib/sallyport/node1]
    volumes: ["tokens:/var/lib/sallyport", "node2:/voter:ro"]
    depends_on:
      node2: {condition: service_healthy}

  token2:
    <<: *token
    command: [node, token, create, --role=voter, --data-dir=/voter, --file=/var/lib/sallyport/node2]

  token3:
    <<: *token
    command: [node, token, create, --role=voter, --data-dir=/voter, --file=/var/lib/sallyport/node3]

volumes:
  node1:
  node2:
  node3:
  tokens:
