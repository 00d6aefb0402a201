# Default values. Override them in a file with --values, or individually with --set.

image:
  repository: signpost # the repository to which you pushed the image from make image
  tag: "" # if empty, the chart's release, or latest for a chart in a source checkout
  pullPolicy: "" # if empty, the Kubernetes default
imagePullSecrets: [] # such as {name: registry}

# The Secret with the files index-secret and admin-token. Create it before installing: see doc/manual/kubernetes.md.
secret: signpost

# Keep the replicas of the content in different zones, and let frontends prefer their own: see doc/reference/helm.md.
zones:
  enabled: false
  label: topology.kubernetes.io/zone # the pod label that names the zone; Kubernetes 1.35 and later copy this one from the node

indexer:
  replicas: 3 # if you lower it, the surplus indexers are drained before they are removed
  storage:
    size: 500Gi # changing it later takes extra steps: see helm get notes
    className: "" # if empty, the cluster's default
  resources:
    requests: {cpu: "1", memory: 2Gi}
    limits: {memory: 4Gi} # memory beyond 1.7 GiB serves as page cache, which speeds up lookups
  # Additional flags, such as --store-memory=4GiB. They override the chart's flags.
  extraArgs: []
  # Additional environment variables, such as the credentials for --mirror=s3://BUCKET from a Secret.
  extraEnv: []
  # Additional fields of the pod spec, such as nodeSelector, tolerations or priorityClassName.
  extraPodSpec: {}

# There are always two assigners: a primary and a standby.
assigner:
  storage:
    size: 1Gi
    className: ""
  resources:
    requests: {cpu: 250m, memory: 256Mi}
    limits: {memory: 2Gi}
  extraArgs: [] # such as --replication=3
  extraEnv: []
  extraPodSpec: {}
  # The Service to which publishers send announces.
  service:
    type: ClusterIP # or LoadBalancer, NodePort
    annotations: {}

frontend:
  replicas: 2
  autoscaling: # if enabled, replicas is ignored
    enabled: false
    minReplicas: 2
    maxReplicas: 10
    targetCPUUtilizationPercentage: 70
  # Memory for filters, such as 1GiB, or 0 to query all indexers in every lookup: doc/reference/filters.md.
  # If it is empty, helm install chooses 0 for up to four indexers and 1GiB for more, and helm upgrade keeps the
  # current value. Tools that render the chart without access to the cluster get 1GiB.
  filterMemory: ""
  resources:
    requests: {cpu: 500m, memory: 1Gi}
    limits: {memory: 2Gi} # filterMemory plus 512 MiB, and some headroom
  extraArgs: []
  extraEnv: []
  extraPodSpec: {}
  # The Service to which clients send lookups.
  service:
    type: ClusterIP
    annotations: {}
  ingress:
    host: "" # if empty, no Ingress is created
    className: ""
    annotations: {}
    tlsSecret: "" # the Secret with the certificate for the host

# Resources for the Prometheus operator.
monitoring:
  enabled: false
  labels: {} # the labels by which your Prometheus selects them, such as release: prometheus
