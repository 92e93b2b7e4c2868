# Three nodes and an HTTP gateway on one machine. Create secrets/token first: see docs/operate/CONTAINERS.md.
name: viewline

x-addresses: &addresses node1:7001,node2:7001,node3:7001

x-container: &container
  image: ${VIEWLINE_IMAGE:-viewline:1.2.0-dev}
  pull_policy: never # no registry has the image, so a pull could only find somebody else's
  user: "65532:65532"
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  stop_grace_period: 30s # longer than --drain
  mem_limit: ${VIEWLINE_MEMORY_LIMIT:-2g} # otherwise each node would plan with all of the machine's memory

x-node: &node
  <<: *container
  command:
    - start
    - --dir=/var/lib/viewline
    - --listen=:7001
    - --admin=:9101
    - --expect=3
    - --token-file=/run/secrets/token
    - --backend=${VIEWLINE_BACKEND:-vr}
    - --shards=${VIEWLINE_SHARDS:-1}
    - --identity= # VIEWLINE_IDENTITY is only for docker compose exec
  secrets: [token]
  healthcheck:
    test: [CMD, /usr/bin/viewline, health, "https://127.0.0.1:9101/readyz"]
    interval: 5s
    start_period: 10m

x-node-environment: &node-environment
  VIEWLINE_JOIN: *addresses
  VIEWLINE_COORDINATORS: *addresses
  VIEWLINE_IDENTITY: /var/lib/viewline/tls
  VIEWLINE_LEASES: ${VIEWLINE_LEASES:-}
  VIEWLINE_ELECTION_TIMEOUT: ${VIEWLINE_ELECTION_TIMEOUT:-}
  TMPDIR: /var/lib/viewline # for commands such as viewline export; a tmpfs would count towards mem_limit

services:
  node1:
    <<: *node
    environment: {<<: *node-environment, VIEWLINE_ADVERTISE: "node1:7001"}
    volumes: ["node1:/var/lib/viewline"]
  node2:
    <<: *node
    environment: {<<: *node-environment, VIEWLINE_ADVERTISE: "node2:7001"}
    volumes: ["node2:/var/lib/viewline"]
  node3:
    <<: *node
    environment: {<<: *node-environment, VIEWLINE_ADVERTISE: "node3:7001"}
    volumes: ["node3:/var/lib/viewline"]

  # Gets ca.crt and exits, so that the gateway never sees the join token or a private key.
  fetch-ca:
    <<: *container
    command: [cert, fetch, --token-file=/run/secrets/token, --out=/var/lib/viewline, --timeout=10m]
    environment:
      VIEWLINE_COORDINATORS: *addresses
      VIEWLINE_CA_FINGERPRINT: ${VIEWLINE_CA_FINGERPRINT:-} # if set, the token is not used
    secrets: [token]
    volumes: ["ca:/var/lib/viewline"]
    restart: "no"
    depends_on: [node1, node2, node3]

  gateway:
    <<: *container
    # --insecure allows plaintext HTTP. Callers still need a token, and connections to the nodes use TLS.
    command: [gateway, "--listen=:7080", --identity=/var/lib/viewline, --insecure, --allow-host=gateway]
    environment: {VIEWLINE_COORDINATORS: *addresses}
    volumes: ["ca:/var/lib/viewline:ro"]
    ports: ["127.0.0.1:7080:7080"]
    depends_on:
      fetch-ca: {condition: service_completed_successfully}
    healthcheck:
      test: [CMD, /usr/bin/viewline, health, "http://127.0.0.1:7080/readyz"]
      interval: 5s

volumes:
  node1:
  node2:
  node3:
  ca:

secrets:
  token:
    file: secrets/token
