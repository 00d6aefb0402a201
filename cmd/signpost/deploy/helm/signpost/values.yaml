# What you can choose. Give a file with your values to --values, or single ones to --set.

image:
  repository: signpost # where you pushed what make image builds
  tag: "" # empty: that of the release that the chart is of; of the chart in a clone, latest
  pullPolicy: "" # empty: what Kubernetes does by itself
imagePullSecrets: [] # such as {name: registry}

# The Secret with the files index-secret and admin-token. You make it first: doc/manual/kubernetes.md.
secret: signpost

indexer:
  replicas: 3 # if you lower it, those that go are drained first
  storage:
    size: 500Gi # to change it takes some steps, which helm get notes has
    className: "" # empty: the cluster's default
  resources:
    requests: {cpu: "1", memory: 2Gi}
    limits: {memory: 4Gi} # beyond 1.7 GiB it is file cache, which lookups live on
  # Flags after those of the chart, over which they win, such as --store-memory=4GiB.
  extraArgs: []
  # Variables, such as the credentials for --mirror=s3://BUCKET from a Secret.
  extraEnv: []
  # Fields of the pods' spec, such as nodeSelector, tolerations, priorityClassName.
  extraPodSpec: {}

# There are always two: one acts, and the other stands by.
assigner:
  storage:
    size: 1Gi
    className: ""
  resources:
    requests: {cpu: 250m, memory: 256Mi}
    limits: {memory: 2Gi}
  extraArgs: [] # such as --replication=2
  extraEnv: []
  extraPodSpec: {}
  # Where publishers announce.
  service:
    type: ClusterIP # or LoadBalancer, NodePort
    annotations: {}

frontend:
  replicas: 2
  autoscaling: # instead of replicas
    enabled: false
    minReplicas: 2
    maxReplicas: 10
    targetCPUUtilizationPercentage: 70
  # Memory for filters, such as 1GiB, or 0 to query all indexers in every lookup: doc/manual/sizing.md.
  # If it is empty, helm install chooses 0 for up to four indexers and 1GiB for more, and helm upgrade keeps the
  # current value. Tools that render the chart without access to the cluster get 1GiB.
  filterMemory: ""
  resources:
    requests: {cpu: 500m, memory: 1Gi}
    limits: {memory: 2Gi} # filterMemory plus 512 MiB, and some headroom
  extraArgs: []
  extraEnv: []
  extraPodSpec: {}
  # Where clients look things up.
  service:
    type: ClusterIP
    annotations: {}
  ingress:
    host: "" # empty: there is no Ingress
    className: ""
    annotations: {}
    tlsSecret: "" # the Secret with the certificate for the host

# Objects of the Prometheus operator.
monitoring:
  enabled: false
  labels: {} # by which your Prometheus selects them, such as release: prometheus
