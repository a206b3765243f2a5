# The image that `./dev image` or the Containerfile builds, such as registry.example/p2p:0.10.0. Required.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: [] # such as [{name: pull-secret}]

# For the chart's objects and pods. Selectors do not use them.
commonLabels: {}

# These workloads all take the six values that `agent` describes, from podLabels to extraVolumeMounts:
# agent, containerd, tracker, controller, and each entry of models.

clusterKey:
  # A Secret with the entry cluster.key, from `p2p keygen`. Without it the chart generates the Secret p2p-cluster, unless that exists.
  # Set it wherever the chart is rendered without access to the cluster, as by Argo CD: each rendering would generate another key.
  existingSecret: ""

# Only these keys may weaken the replica requests of others, purge, or retire a host. `p2p keys list FILE` prints a key's id.
# Empty: any node may.
operators: []

# The registries to mirror, each as HOST, or HOST=URL if it is reached elsewhere or by plain HTTP.
# "*.DOMAIN" stands for all registries below a domain, and p2p.invalid for the images of `p2p images import`.
# Empty: the well-known public registries, and that of `image`.
registries: []
# More registries, in the same form. They add to that list, also to the default one, and replace its entries for the same hosts.
extraRegistries: []
# Mirrored registries, each as HOST, whose private images are served without a login while that registry is down.
# Every pod can then run any such image that the agents have recorded and stored (docs/images.md). It needs the cluster key.
servePrivate: []

# Buckets or prefixes, like s3://bucket/data/, whose objects all have the same permissions. A caller who has just read one object there
# gets all that it can list, without a request for each. Do not name a bucket with rights for each object (docs/object-stores.md).
uniformAccess: []

# The agents trust the public roots, and those in the node's system bundle, for which an init container reads the node's /etc.
trustNodeCertificates: true
# More certificates, as PEM text: --set-file caCertificates=ca.crt
caCertificates: ""

# For the agents' requests to registries and other origins. A URL with a password belongs in a Secret: see agent.extraEnv.
# A model's pod requests workload identity tokens itself: put https_proxy into its `secret`.
proxy:
  https: ""
  http: ""
  noProxy: [] # in addition to loopback, the node's address and the names of Services

store:
  path: /var/lib/p2p # a folder of the node that only p2p uses; it is given to user 10001
  maxSize: 100GiB
  maxIdle: 30d
  # These three are each a size, a percentage of the disk, or 0 for none.
  minFree: 20% # the agent evicts to keep this much of the disk free
  # Unpinned contents up to this size are exempt from minFree, since the kubelet lets a long-lived node stay 80 to 85 % full.
  # While the Node has DiskPressure, the agent still evicts until four fifths of minFree are free.
  minSize: 10%
  # Never given up: below it, the agent evicts everything unpinned. It passes a layer through if that and the runtime's own copy would not
  # leave this much free, and refuses pins, models and replicas. Keep it above the kubelet's eviction threshold, which is 10% on the usual
  # managed clusters. A kubelet with its built-in default evicts at imagefs.available<15%, so set 17% there.
  criticalFree: "" # empty: three fifths of minFree, which is 12%
  # Keeps the images that pods on the node run against maxIdle, minFree and other images. It needs mirror.enabled.
  # This lets the agents' account list and watch the pods of all namespaces and nodes, including the variables in their specs.
  keepRunningImages: true
  replicaSpace: "" # the part of maxSize that `p2p replicate` may fill, such as 50GiB, or 0. Empty: a fifth
  keepOnUninstall: true # false: `helm uninstall` deletes the stores, including seeded models, and the trackers' volumes

# The node label that holds the agent's zone. Empty: no zones, and no permission to read nodes unless agent.drain.enabled is true.
zoneLabel: topology.kubernetes.io/zone

mirror:
  enabled: true

# Lets a pod fetch the content that its grant names from the agent of its node.
grants:
  enabled: true
  legacy: true # false: only grants made with `p2p grant --for`, and only with encryption

# Each is kept once on each selected node, within store.maxSize. Pods mount it read-only, by a claim with its name.
models: []
#  - name: llama
#    source: hf://org/model@REVISION # or s3://, gs://, az://, a link, or the link of a name
#    namespaces: [default] # that get the claim, also if they are created later
#    nodeSelector: {pool: gpu}
#    secret: hub-token # in the chart's namespace. Its keys become variables: HF_TOKEN, AWS_..., AZURE_..., or P2P_LINK in place of source
#    serviceAccount: "" # in the chart's namespace, for a cloud role or workload identity
#    extraArgs: [--except, original/] # of `p2p fetch`; patterns are for buckets and hf://
#    refreshSeconds: 600 # how often the source is checked for a new version. A bucket's prefix is checked only if you set this
#    resources: {requests: {cpu: 1m, memory: 16Mi}, limits: {memory: 512Mi}} # replaces this default as a whole
#    affinity: {} # a node must match both this and the agents' node affinity

# The key of a taint that your node pools give to new nodes. It is removed once the node pulls through the mirror.
startupTaint: ""
# The taint is removed anyway this long after the Node was created. 0: never, for nodes that cannot pull without the mirror.
startupTaintTimeoutSeconds: 600

containerd:
  setup: true # false: you configure the runtime yourself
  distribution: auto # auto (by the cluster's version), standard, eks, k3s or rke2
  # Restarts containerd once on a node whose config.toml must change. This needs a privileged pod.
  # false: the node's p2p-containerd pod is not Ready until you have restarted it.
  restart: true
  configFile: "" # config.toml, if it is not where the distribution has it
  hostsDir: "" # the folder that config_path already names; config.toml is then not changed
  podLabels: {}
  resources:
    requests: {cpu: 1m, memory: 16Mi}
    limits: {memory: 128Mi}
  affinity: {} # a node must match both this and the agents' node affinity
  updateStrategy: {}
  extraVolumes: []
  extraVolumeMounts: []

agent:
  ports: {peers: 7947, metrics: 7948, mirror: 7949, grants: 7950} # of the node
  extraArgs: [] # such as [--up-limit, 500MB/s]
  extraEnv: []
  podLabels: {}
  resources: # of the main container
    requests: {cpu: 100m, memory: 64Mi}
    limits: {memory: 512Mi}
  affinity: {} # its nodeAffinity is the same as agent.nodeAffinity; set only one
  updateStrategy: {} # replaces the chart's, such as {type: OnDelete}. The DaemonSets cannot use maxSurge
  extraVolumes: []
  extraVolumeMounts: [] # of the main container
  nodeResources: # of the container `node`, which watches the Node and its pods
    requests: {cpu: 1m, memory: 16Mi}
    limits: {memory: 256Mi}
  maxUnavailable: 10% # for the agents and p2p-containerd, unless they have an updateStrategy
  # A node that is cordoned, being removed or shutting down moves its replicas to other nodes.
  drain:
    enabled: auto # true, false, or auto: unless zoneLabel is empty, since it needs the same permission to read nodes
    timeoutSeconds: 240 # how long a pod that stops waits for that; its grace period is 45 s longer
  podAnnotations: {}
  # These also apply to the pods that set up containerd and restore the nodes.
  nodeSelector: {kubernetes.io/os: linux}
  nodeAffinity: {}
  tolerations: [{operator: Exists}]
  seLinuxOptions: {} # {type: spc_t} where SELinux is enforced

tracker:
  count: 2 # each has a Deployment and a Service of its own
  external: [] # more trackers, as HOST:PORT
  # Replica requests and names are in an emptyDir, which ends with the pod. This gives each tracker a PersistentVolumeClaim instead.
  persistence:
    enabled: false
    size: 1Gi
    storageClass: "" # empty: the cluster's default
  extraArgs: []
  resources:
    requests: {cpu: 100m, memory: 64Mi}
    limits: {memory: 512Mi} # 15,000 agents take less than 100 MiB
  podLabels: {}
  affinity: {} # a podAntiAffinity replaces the chart's, which spreads the trackers over nodes
  updateStrategy: {} # with persistence, the old pod must stop first
  extraVolumes: []
  extraVolumeMounts: []
  podAnnotations: {}
  # These also apply to the controller.
  nodeSelector: {kubernetes.io/os: linux}
  tolerations: []

controller:
  podLabels: {}
  resources:
    requests: {cpu: 1m, memory: 32Mi}
    limits: {memory: 512Mi}
  affinity: {} # also of the Job that waits for an uninstall
  updateStrategy: {} # the chart's stops the old pod first, since that works towards the old values
  extraVolumes: []
  extraVolumeMounts: []

# Of the agents' init containers, and of the uninstall's containers.
helperResources:
  requests: {cpu: 1m, memory: 16Mi}
  limits: {memory: 128Mi}

priorityClass:
  create: true
  name: p2p # with create: false, an existing class, or empty for none
  value: 1000000

clusterDomain: cluster.local

# The hooks that restore the nodes at an uninstall. auto: only if Helm itself installs the chart. Set true for Argo CD, which runs them
# as hooks, but never for `helm template | kubectl apply` or Kustomize, which would run them at once.
uninstallHooks: auto
# How long `helm uninstall` waits for the nodes to be restored. Keep it below Helm's --timeout.
uninstallTimeoutSeconds: 120

monitoring:
  serviceMonitor: false # for the Prometheus Operator
  alerts: false # a PrometheusRule
  labels: {} # of both, such as {release: kube-prometheus-stack}
  dashboard: false # a ConfigMap for Grafana's sidecar
  dashboardLabels: {grafana_dashboard: "1"}
