# docs/operate/kubernetes.md shows these at work. Every `secret` names a Secret that you have made; the chart never changes one.

# 1, or 3 and more. Several need `cluster.secret`, and `lake.url` or `lake.claim`.
replicas: 1

image:
  repository: lipno
  # Empty: the chart's version.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Each broker's volume. Kubernetes refuses a later change of these; the manual shows how to grow the volumes.
storage:
  size: 20Gi
  # Empty: the default class.
  className: ""

cluster:
  # Its key `secret` has what brokers prove to each other. Keep a copy, because a restore needs it for users and ACLs.
  secret: ""

# With neither `url` nor `claim`, the tables are in the only broker's volume.
lake:
  # s3://bucket/prefix, gs://bucket/prefix or abfss://container@account.dfs.core.windows.net/prefix
  url: ""
  # Its keys become variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, AZURE_STORAGE_KEY or
  # GOOGLE_SERVICE_ACCOUNT_KEY. A role needs none: see `serviceAccount`.
  secret: ""
  # Instead of a bucket: a claim of yours with ReadWriteMany, which is mounted at /lake.
  claim: ""

tls:
  # With tls.crt, tls.key and ca.crt, as cert-manager writes them.
  secret: ""

# Clients must log in once `secret` is set. It needs `cluster.secret`.
login:
  # Each key is a user's name, and has the password.
  secret: ""
  # The keys of it to make users of, beside the super users.
  users: []
  superUsers: [admin]

# A Service for each broker, for clients outside Kubernetes. `{index}` stands for the broker's id.
outside:
  # The name that clients are told, such as kafka-{index}.example.com. Empty: there is no such listener.
  host: ""
  port: 9094
  # ClusterIP suits a gateway that passes TLS through.
  serviceType: LoadBalancer
  annotations: {}
  loadBalancerSourceRanges: []
  # Lets the listener lack TLS or a login.
  insecure: false

# More of the brokers' configs, by their names. A change restarts the brokers.
configs: {}

# What `lipno apply` makes the cluster match after each install and upgrade. It needs `cluster.secret`.
apply:
  # The sections configs, topics, acls, quotas, imports and mirrors.
  file: {}
  # The kinds of which to remove what the file lacks.
  prune: []
  # Its keys are files in /etc/lipno/files, such as a mirror's command-config.
  secret: ""

# lipno-sql in pods of its own, so that a large query cannot cost a broker its memory. It needs `tls` and a shared lake.
sql:
  replicas: 0
  # With `login`, this key of its Secret becomes a super user, as which scheduled tables run.
  user: sql
  resources:
    requests: { cpu: 250m, memory: 1Gi }
    limits: { memory: 4Gi }

# For the Prometheus Operator.
podMonitor:
  enabled: false
  labels: {}
  # With `login`, this key of its Secret becomes a user that may read the metrics.
  user: prometheus

# Runs `lipno restore` into the first broker's volume, and no broker.
restore:
  enabled: false
  # False only says what would be lost.
  confirm: false
  # More flags, such as [--save, "4711"].
  flags: []

serviceAccount:
  # Such as eks.amazonaws.com/role-arn.
  annotations: {}

# Of the brokers.
resources:
  requests: { cpu: 250m, memory: 512Mi }
  limits: { memory: 2Gi }
env: []
affinity: {}

# Of all pods.
podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
# OpenShift picks the ids itself: there, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
