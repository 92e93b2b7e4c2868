# Three nodes and an HTTP gateway on one machine. Create secrets/token first: see docs/operate/CONTAINERS.md.
name: viewline

x-addresses: &addresses node1:7001,node2:7001,node3:7001

# Unlike a secret, this mount does not stop a container whose file is gone: the engine mounts a new directory instead.
x-token: &token ./secrets/token:/run/secrets/token:ro

x-container: &container
  image: ${VIEWLINE_IMAGE:-viewline:1.6.0-dev}
  pull_policy: never # no registry has the image, so a pull could only find somebody else's
  user: "65532:65532"
  read_only: true
  tmpfs: [/run/secrets] # so that the token can be a file at one start, and a directory at the next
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
    - --expect=${VIEWLINE_EXPECT:-3} # with 0, empty nodes never form a new cluster
    - --token-file=/run/secrets/token
    - --backend=${VIEWLINE_BACKEND:-vr}
    - --shards=${VIEWLINE_SHARDS:-1}
    - --identity= # VIEWLINE_IDENTITY is only for docker compose exec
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
  VIEWLINE_BACKUP_MAX_AGE: ${VIEWLINE_BACKUP_MAX_AGE:-0}
  TMPDIR: /var/lib/viewline # for commands such as viewline export; a tmpfs would count towards mem_limit

x-job: &job
  <<: *container
  profiles: [jobs] # only for docker compose run
  restart: "no"
  env_file: [{path: secrets/backup.env, required: false}] # VIEWLINE_TOKEN, and AWS_* for S3

services:
  node1:
    <<: *node
    environment: {<<: *node-environment, VIEWLINE_ADVERTISE: "node1:7001"}
    volumes: ["node1:/var/lib/viewline", *token]
  node2:
    <<: *node
    environment: {<<: *node-environment, VIEWLINE_ADVERTISE: "node2:7001"}
    volumes: ["node2:/var/lib/viewline", *token]
  node3:
    <<: *node
    environment: {<<: *node-environment, VIEWLINE_ADVERTISE: "node3:7001"}
    volumes: ["node3:/var/lib/viewline", *token]

  # Gets ca.crt and exits, so that the gateway never sees the join token or a private key.
  fetch-ca:
    <<: *container
    command: [cert, fetch, --token-file=/run/secrets/token, --out=/var/lib/viewline, --timeout=10m]
    environment:
      VIEWLINE_COORDINATORS: *addresses
      VIEWLINE_CA_FINGERPRINT: ${VIEWLINE_CA_FINGERPRINT:-} # if set, the token is not used
    volumes: ["ca:/var/lib/viewline", *token]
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

  backup:
    <<: *job
    entrypoint: [viewline, backup]
    environment: {VIEWLINE_COORDINATORS: *addresses, VIEWLINE_IDENTITY: /ca}
    # A new volume gets the owner of its mount point, and the user owns only this one.
    volumes: ["backups:/var/lib/viewline", "ca:/ca:ro,nocopy"]

  restore:
    <<: *job
    entrypoint:
      - viewline
      - restore
      - --into=/var/lib/viewline
      - --backend=${VIEWLINE_BACKEND:-} # by default, both are those of the backup
      - --shards=${VIEWLINE_SHARDS:-0}
    environment: {TMPDIR: /var/lib/viewline}
    working_dir: /backups
    volumes: ["node1:/var/lib/viewline", "backups:/backups:ro,nocopy"]

volumes:
  node1:
  node2:
  node3:
  ca:
  backups:
    name: ${COMPOSE_PROJECT_NAME}_backups
    external: true # so that docker compose down --volumes keeps it
