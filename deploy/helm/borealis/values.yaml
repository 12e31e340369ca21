# docs/deploy/kubernetes.md describes the chart.

image:
  # Push the image of `make image` to a registry of yours, and name it here.
  repository: localhost/borealis
  # The default is the chart's version.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# These apply when the cluster is created, and cannot be changed afterwards.
create:
  # postgresql, mariadb or mysql, which is MySQL 8.4.
  engine: postgresql
  readers: 2
  # Further options of `borealis up`, such as --engine-version or --restore.
  arguments: []

# The networks whose clients may use the endpoints and the API.
allow: [10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16]

# Run the database servers as users of their own. This needs user namespaces, which a seccomp profile may forbid.
isolation: true

# A Secret whose entry `key` is a master key. With it, a new cluster is encrypted at rest.
masterKeySecret: ""

backup:
  # The store of the continuous backup, such as s3://BUCKET/PREFIX, or "none". It is required.
  url: ""
  keep: 7d
  # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  credentialsSecret: ""
  # Options of `borealis backup store set`, such as --endpoint or --region.
  arguments: []

service:
  type: ClusterIP
  annotations: {}
  # The ports of clones and other additional clusters, by a name for each.
  additionalPorts: {}
  # Further names for the certificate, such as that of a load balancer.
  additionalNames: []

serviceMonitor:
  # It needs the Prometheus Operator.
  enabled: false
  interval: 15s
  labels: {}

storage:
  size: 100Gi
  # The default is the cluster's default class.
  className: ""

resources:
  requests: {cpu: "2", memory: 8Gi}
  limits: {memory: 8Gi}

# No two pods run on nodes with the same value of this label. Use kubernetes.io/hostname without three zones.
topologyKey: topology.kubernetes.io/zone
clusterDomain: cluster.local
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
# Further environment variables, such as BOREALIS_PG_SHARED_BUFFERS.
env: []
