# The guide is docs/operations/kubernetes.md.

image:
  repository: revokd
  tag: latest
  pullPolicy: IfNotPresent
imagePullSecrets: [] # such as [{name: registry}]

# The name of the StatefulSet, with which all other names begin. It cannot change after the installation.
# Default: the name of the release, with -revokd unless it contains that word.
fullnameOverride: ""

# The Secret that has cluster.secret, and the files that jwt names. The chart never makes one.
# Default: the name of the StatefulSet. Give each release a cluster secret of its own.
existingSecret: ""

# The DNS domain of your Kubernetes cluster, for the full names in the nodes' certificates.
clusterDomain: cluster.local

jwt:
  # Who verifies your tokens. Set exactly one of these five.
  noIssuer: false # true: only your applications do, and the nodes get no key
  keyFiles: [] # files in the Secret, each with an HMAC secret or public keys, such as [jwt.key]
  issuer: "" # the URL of an OpenID provider
  jwksURL: ""
  issuersFile: "" # a file in the Secret with several issuers, such as issuers.json
  # The life of your longest token, such as 30d. Default: 90d.
  # An issuers file has max_token_lifetime instead, whose default is 24h.
  tokenLifetime: ""

# All nodes of a new cluster vote. Before you change the number, read "Grow" in the guide.
replicas: 3

# The memory for revocations. With auto, a node takes three quarters of its memory limit, at most 8GiB. A size in MiB or
# GiB may be up to four fifths of that limit. docs/operations/sizing.md says how much you need.
maxMemory: auto
resources:
  requests: {cpu: 500m, memory: 2Gi}
  limits: {memory: 2Gi}
# For backups, restores and helm test.
jobResources:
  requests: {cpu: 100m, memory: 128Mi}
  limits: {memory: 1Gi}

# The volume of each node. Kubernetes refuses to change these after the installation.
persistence:
  size: 10Gi
  storageClass: "" # default: that of the cluster

backup:
  enabled: true
  schedule: "17 3 * * *"
  keep: 7
  size: 10Gi
  storageClass: ""
  existingClaim: "" # your own claim in place of the chart's, such as one on a file server
  activeDeadlineSeconds: 3600 # also that of a restore

restore:
  # While this is set, no node runs. Read "All nodes are lost" in the guide.
  # /backup is the newest nightly backup, /backup/NAME is another one, and /dev/stdin waits for kubectl attach.
  from: ""

# Any other setting of the nodes, such as [{name: REVOKD_USER_CLAIM, value: userId}].
# It replaces the chart's own setting, except that the names in REVOKD_TLS_HOST are added to the chart's.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
extraContainers: []

# For all objects, except the claims of the nodes. The labels also go to all pods.
commonLabels: {}
commonAnnotations: {}
# For all pods.
podLabels: {}
podAnnotations: {}
# For the Service that leads to ready nodes.
serviceAnnotations: {}

# The Service that leads to ready nodes. Kubernetes has the defaults for what is empty here.
# Callers from outside also need networkPolicy.extraIngress, and their name for it in REVOKD_TLS_HOST of extraEnv.
service:
  type: "" # ClusterIP, NodePort or LoadBalancer
  port: 7950
  nodePort: 0
  clusterIP: ""
  loadBalancerIP: ""
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  externalTrafficPolicy: ""
  # A library forgets its verdicts when it meets another node. A LoadBalancer on AWS or Oracle Cloud needs None.
  sessionAffinity: ClientIP
  labels: {}

# On OpenShift, set runAsUser, runAsGroup and fsGroup to null: it assigns its own.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

# For all pods.
nodeSelector: {}
tolerations: []
priorityClassName: ""
# For the nodes. By default they prefer different workers and zones.
affinity: {}
topologySpreadConstraints: []

# A rollout waits this long after each pod, because DNS caches may still have its old address.
minReadySeconds: 30

podDisruptionBudget:
  enabled: true

# It lets in pods with the label revokd.dev/client: "true". Nodes may reach each other, DNS and port 443.
networkPolicy:
  enabled: true
  extraIngress: []
  extraEgress: [] # such as [{ports: [{port: 8443}]}] for an issuer or a receiver of traces

# A ServiceMonitor and the alert rules, for the Prometheus Operator.
monitoring:
  enabled: false
  existingSecret: "" # it has token and ca.crt. Default: the name of the StatefulSet with -prometheus
  labels: {} # by which your Prometheus selects monitors and rules, such as {release: prometheus}
  interval: 15s
  rules: true
