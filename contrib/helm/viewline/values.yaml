# Required: the image in your registry, such as registry.example.org/viewline:1.6.0-dev.
image: ""
imagePullSecrets: []

# The NAME of the objects; the default is the release's. Set it in a subchart, whose parent may use that name too.
# Never change it later: the nodes' addresses and volumes depend on it.
fullnameOverride: ""

# An existing Secret with the join token under the key "token". The default is NAME-token.
# The chart does not generate a token, because each rendering would generate another.
tokenSecret: ""

# At least 3. Drain nodes before you lower it.
nodes: 3

# Whether nodes whose volumes are all empty form a new, empty cluster. Set it to false once the cluster has formed.
bootstrap: true

# These apply only when the cluster forms. By default, a new cluster has vr and one shard, and a restored one has the
# backend and the shards of its backup.
backend: null # vr or raft
shards: null

# Set leases to true for faster reads, but only if no machine is ever suspended or live-migrated. Raise electionTimeout,
# such as to 1s, if primaries change without a failure. The volumes keep the last values that were set; a new cluster
# has false and 300ms.
leases: null
electionTimeout: ""

# More flags for viewline start, such as --history=10m.
extraArgs: []

# Each node's volume. Kubernetes does not allow an upgrade to change these; docs/operate/CONTAINERS.md has the steps.
storage:
  size: 10Gi
  className: ""

# A node keeps data in up to half of its memory limit, and spills the rest to disk.
resources:
  requests: {cpu: 500m}
  limits: {memory: 2Gi}

# Never schedule two nodes on one machine, and avoid it for gateways. Disable it only for a trial.
antiAffinity: true

# These apply to all pods.
nodeSelector: {}
tolerations: []
podAnnotations: {}
priorityClassName: ""
# Without a labelSelector, a constraint counts nodes and gateways separately. DoNotSchedule needs labeled machines.
topologySpreadConstraints:
  - {topologyKey: topology.kubernetes.io/zone, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway}
# Each key replaces that of the chart, which meets the "restricted" Pod Security level with user and group 65532.
# For example, {runAsUser: null, runAsGroup: null, fsGroup: null} lets the platform choose the ids.
podSecurityContext: {}
securityContext: {}

clusterDomain: cluster.local

# A new pod is unready for at least this long. It must exceed the time for which DNS may return the pod's old address:
# otherwise the next pod stops while some nodes and clients cannot reach this one.
readinessDelaySeconds: 35

gateway:
  replicas: 2
  # Set one of these, so that gateways and backups start without the join token: the fingerprint that viewline cert show
  # prints, or an existing Secret with the cluster's CA certificate under the key "ca.crt".
  caFingerprint: ""
  caSecret: ""
  # Required: an existing kubernetes.io/tls Secret, for HTTPS. Or set plaintext to true, so that a gateway without
  # tlsSecret serves HTTP. Callers' tokens and data then cross the pod network unencrypted.
  tlsSecret: ""
  plaintext: false
  # More flags for viewline gateway, such as --allow-host=store.example.org.
  extraArgs: []
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 1Gi}

backup:
  # A cron schedule for full backups, such as "0 3 * * *". Without it, there is no CronJob.
  schedule: ""
  # s3://BUCKET/PREFIX, or a directory in the claim, such as /backups/first. Each cluster needs its own.
  location: ""
  # An existing PersistentVolumeClaim to mount at /backups. It needs room for keepFull + 1 backups, and for any
  # damaged ones. If its storage ignores fsGroup, as NFS may, let user 65532 write to it.
  claim: ""
  # An existing Secret whose key "token" is the token of a user with the grant read:. The default is NAME-backup.
  tokenSecret: ""
  # For S3: an existing Secret with variables such as AWS_ACCESS_KEY_ID, or a service account for credentials=role.
  envSecret: ""
  serviceAccountName: ""
  # For S3 with a private CA: an existing Secret with its certificate under the key "ca.crt".
  caSecret: ""
  # More annotations for the pods of jobs, such as one that disables a sidecar.
  podAnnotations: {}
  # How many backups to keep. Each Job makes one, however often it is retried. 0 keeps all.
  keepFull: 7
  # An alert fires if no backup has succeeded for this long.
  maxAge: 26h
  # A job fails after this long, so that it does not block the next one.
  deadlineSeconds: 82800
  # More flags for viewline backup, such as --rate=50. --insecure also applies to pruning and restoring.
  extraArgs: []
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 1Gi}

restore:
  # While this is set, a new release has only a Job, which restores this location into the first node's volume. It uses
  # claim, envSecret, caSecret, serviceAccountName and podAnnotations of backup. The new cluster has sync durability.
  location: ""
  # More flags for viewline restore, such as --at=2027-01-31T12:00:00Z.
  extraArgs: []
