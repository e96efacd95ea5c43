# The guide is docs/operations/kubernetes.md. `helm upgrade` restarts no pod: run packaging/kubernetes/roll.sh after it.

# The name of the StatefulSet, and the prefix of all other names. Empty uses the name of the release.
fullnameOverride: ""

# The number of nodes. Run packaging/kubernetes/secrets.sh before you raise it, and drain the last node before you
# lower it. It must be at least the min_replicas of every type.
replicas: 3

image:
  repository: drover
  # Empty uses the chart's version, such as v0.11.0.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets with credentials for the registry.
  pullSecrets: []

# Go's memory limit is derived from limits.memory, so GOMEMLIMIT is not needed.
resources:
  requests: {cpu: 500m, memory: 512Mi}
  limits: {memory: 1Gi}

# One volume for each pod. Kubernetes refuses a later change to these; the guide explains how to grow the volumes.
storage:
  size: 10Gi
  # Empty uses the default StorageClass. Choose block storage, not NFS.
  class: ""

# The chart creates no Secret, so no upgrade can change one. packaging/kubernetes/secrets.sh creates both.
tls:
  # The Secret with ca.pem, and POD.pem and POD-key.pem for each pod. Empty uses NAME-tls.
  secret: ""
  # Serve the API over HTTPS, with POD-http.pem and POD-http-key.pem. Traffic between nodes always uses TLS.
  # Set false only if a service mesh encrypts the traffic. With null, a new cluster gets HTTPS, and `helm upgrade` keeps
  # the running scheme. `helm template`, as in Argo CD, cannot see that scheme, and renders HTTPS.
  https: null
  # The image and the resources of the container that hands each node its own files. The image must be v0.5.0 or
  # later. Empty uses the node's.
  image: ""
  resources:
    requests: {cpu: 10m, memory: 32Mi}
    limits: {memory: 128Mi}
  certManager:
    # Take each pod's certificate from the Secret POD-tls, and POD-http-tls for HTTPS, as cert-manager writes them.
    # If it also renews the CA, that Certificate needs privateKey.rotationPolicy: Never.
    # tls.secret then needs only ca.pem.
    enabled: false
    # If set, the chart creates the Certificates. For example: {name: drover-ca, kind: Issuer}
    issuerRef: {}
    # The number of pods to provide for, if more than replicas. Scaling outdates the running pods only beyond it.
    pods: 0
    # Further names for HTTPS, such as that of a load balancer.
    hosts: []
tokens:
  # The Secret with the tokens admin, client and read, and the gossip key gossip. Empty uses NAME-keys.
  secret: ""

# The [[type]] tables of node.toml; see docs/reference/config.md. Your list replaces this one.
types:
  - name: counter
    entity: counter
    strategy: builtin:balanced
    # Refuse or roll back a new strategy that does harm.
    on_finding: enforce
    # These three survive the loss of any one node. Without them, state is kept only in memory.
    persistence: embedded
    standby: 2
    min_replicas: 2

# Any other keys of node.toml, with tables as maps. They are stored in a ConfigMap, so pass passwords through env.
#   config:
#     log: {format: json}
#     router: [{name: work, path: /user/work}]
config: {}

# Tags that each node takes from the labels of its pod, in addition to config.tags.
#   tagsFromLabels: {region: topology.kubernetes.io/region, index: apps.kubernetes.io/pod-index}
tagsFromLabels: {}

# A ConfigMap of your own with the key node.toml. It replaces types and config, and the chart does not notice changes.
existingConfigMap: ""

# Containers that run beside each node, such as the service of an http type. They start before the node, and stop
# after it. Read the guide before you give one a startupProbe.
#   sidecars:
#     - name: cart
#       image: cart:v1
sidecars: []

backup:
  # s3://BUCKET/PREFIX. Empty turns scheduled backups off.
  to: ""
  every: 1h
  keep: 30d
  # The URL of the S3 server. Empty uses Amazon S3.
  endpoint: ""
  # A Secret with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and any other AWS_ variables, such as AWS_REGION. Leave it
  # empty if serviceAccountName has a role.
  secret: ""

monitoring:
  # A PodMonitor and a PrometheusRule for the Prometheus Operator. The alerts cover all Drover clusters that a
  # Prometheus scrapes, so enable them in one release only.
  podMonitor: false
  alerts: false
  # A ConfigMap with the label grafana_dashboard, which Grafana's sidecar loads.
  dashboard: false
  # Labels for all three, such as the one by which your Prometheus selects them.
  labels: {}

# The Service for clients, NAME-http.
service:
  type: ClusterIP
  annotations: {}

networkPolicy:
  # Let only the nodes reach each other, and only clients reach the API. Outgoing traffic is not restricted.
  enabled: false
  # The entries of a rule's "from". Include Prometheus. Empty admits the pods of this namespace.
  clients: []

# Set it to false only to try the chart on fewer workers than replicas.
onePodPerWorker: true
# preferred: pods avoid each other's zones. required: a pod stays pending rather than make the zones uneven.
zoneSpread: preferred

# These have their usual meaning in a pod. A podAntiAffinity replaces that of the two settings above.
affinity: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
serviceAccountName: ""
podLabels: {}
podAnnotations: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # Otherwise every start makes the volume's files group-writable, and the node rejects its cache of compiled
  # strategies.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
# 0 uses config.shutdown_timeout plus 30 s, or plus 90 s with sidecars.
terminationGracePeriodSeconds: 0

# Further variables of the node. One with the name of a variable of the chart replaces it.
#   env:
#     - name: DROVER_POSTGRES_URL
#       valueFrom: {secretKeyRef: {name: postgres, key: url}}
env: []
# Further volumes of the pod and mounts of the node, such as for .wasm files.
volumes: []
volumeMounts: []
