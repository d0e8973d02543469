# The manual is docs/operate/kubernetes.md. NAME below is the release's name, with "-sallyport" added unless it contains that word.

# Replaces NAME. At most 45 characters.
fullnameOverride: ""
clusterDomain: cluster.local

image:
  repository: ghcr.io/sallyport-gateway/sallyport
  tag: "" # default: the chart's appVersion
  digest: "" # takes precedence over the tag
  pullPolicy: IfNotPresent
  pullSecrets: [] # such as [{name: registry}]

# The URL that clients use. Default: https://NAME.NAMESPACE.svc
url: ""

tls:
  # A Secret of type kubernetes.io/tls for the hosts of url and admin.url. Default: certificates from the cluster's own CA.
  secret: ""
  # The key in that Secret with the CA that the backup job trusts, such as ca.crt. Default: the public CAs.
  caKey: ""

# A ConfigMap of PEM certificates that nodes trust for upstreams and identity providers, in addition to the public CAs.
extraCAConfigMap: ""

# The audience of the token with which pods log in to Vault as VAULT_KUBERNETES_ROLE. Default: that of the Kubernetes API server.
# Vault needs the default if it has no reviewer token of its own, but can then use the token at the API server.
vaultAudience: ""

# More flags of `sallyport node start` for all nodes, such as {region: eu, audit-retention: 90d}.
settings: {}
# Environment variables. Those of voters.extraEnv and edges.extraEnv take precedence.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

voters:
  # Before you add voters to a running cluster, raise Cluster.spec.podVoters.
  replicas: 3
  # A Secret whose key "node.key" holds the key-encryption key. Set it when you install: existing volumes cannot be decrypted with another key.
  # Default: each node keeps its own key on its volume, beside the data that the key protects.
  keySecret: ""
  settings: {} # override the top-level settings
  extraEnv: [] # likewise
  storage:
    size: 10Gi # to change it later, see "Enlarge volumes" in docs/operate/kubernetes.md
    className: ""
    # Scaling to zero by mistake must not delete the cluster's state.
    retention: {whenDeleted: Retain, whenScaled: Retain}
  resources:
    requests: {cpu: 100m, memory: 1Gi}
  updateStrategy: {type: RollingUpdate}
  # Spreads pods over zones and hosts. ScheduleAnyway makes that a preference, DoNotSchedule a requirement.
  spread: {zones: ScheduleAnyway, hosts: ScheduleAnyway}
  nodeSelector: {}
  affinity: {}
  tolerations: []
  priorityClassName: ""
  podLabels: {}
  podAnnotations: {}
  serviceAccountAnnotations: {}

# `helm upgrade` refuses to stop a voter that the majority needs. `helm rollback`, `helm template` and Argo CD cannot run this check.
majorityCheck:
  # Set to false if the account that runs Helm may not get pods.
  enabled: true
  # Skips the check for this one revision of the release. The refusal names the number.
  # To repair a voter without an outage, upgrade with voters.updateStrategy.type=OnDelete instead, delete the unready pod, and return to
  # RollingUpdate once that pod is ready.
  skipRevision: 0

edges:
  replicas: 0
  autoscaling:
    enabled: false
    minReplicas: 2
    maxReplicas: 10
    targetCPUUtilization: 70
  # An edge that has been silent for this long (at least 1m) is removed, and cannot start from its volume again. Empty: never.
  # If an onStale allowance is longer, the removal waits for that, because the edge may be cut off and still serving.
  removeAfter: 1h
  # Like voters.keySecret, but it must hold a different key.
  keySecret: ""
  settings: {}
  extraEnv: []
  storage:
    size: 10Gi
    className: ""
    # A retained volume would bring back a removed node at the next scale-up.
    retention: {whenDeleted: Retain, whenScaled: Delete}
  resources:
    requests: {cpu: 100m, memory: 1Gi}
  updateStrategy: {type: RollingUpdate}
  spread: {zones: ScheduleAnyway, hosts: ScheduleAnyway}
  nodeSelector: {}
  affinity: {}
  tolerations: []
  priorityClassName: ""
  podLabels: {}
  podAnnotations: {}
  serviceAccountAnnotations: {}

# The Service NAME: all nodes that are ready.
service:
  type: ClusterIP
  port: 443
  annotations: {}
  externalTrafficPolicy: ""
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  # ClientIP keeps a client at one node, which saves a hop to the node that holds its session at a server. Empty means ClientIP, but
  # None for the type LoadBalancer, where AWS's built-in controller refuses ClientIP.
  sessionAffinity: ""
  # UDP, for HTTP/3. shared: on this Service; separate: on a Service NAME-udp; none: clients use TCP only.
  # With separate, give both Services one address through annotations and udpAnnotations.
  udp: shared
  udpAnnotations: {}

admin:
  # Whether the Service NAME serves the admin API too.
  public: true
  # The URL of the Service below, for the backup job and the voters' certificates. Default: https://NAME-admin.NAMESPACE.svc
  url: ""
  # The Service NAME-admin: all voters, ready or not.
  service:
    type: ClusterIP
    port: 443
    annotations: {}
    externalTrafficPolicy: ""
    loadBalancerClass: ""
    loadBalancerSourceRanges: []

rbac:
  # Set to false if a cluster administrator lets the service account NAME-voter create TokenReviews.
  createClusterRole: true

# Opens the cluster ports to nodes only. Egress stays open.
networkPolicy:
  enabled: false
  # Lists of NetworkPolicyPeer. An empty list allows every source.
  clients: []
  admins: [] # only with admin.public: false
  metrics: []

# Has the Prometheus Operator scrape every node, at port 9090 and without authentication.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}

backup:
  enabled: false
  schedule: "17 3 * * *"
  timeZone: Etc/UTC
  # A Secret whose key "token" holds an admin token with the role backup.
  tokenSecret: ""
  # An existing PersistentVolumeClaim for the archives.
  claim: ""
  # How many of its archives the job keeps. 0 keeps all.
  keep: 14
  # A name without $(JOB_NAME) keeps only the newest. With ageRecipients, .age is added.
  fileName: $(JOB_NAME).tar.gz
  ageRecipients: []
  resources:
    requests: {cpu: 50m, memory: 64Mi}
  nodeSelector: {}
  tolerations: []

# The pods meet the restricted Pod Security Standard.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # With Always, every mount would make node.key on the volume group-writable, and a node refuses such a key.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
