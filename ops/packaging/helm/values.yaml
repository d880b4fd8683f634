# See docs/start/kubernetes.md. values.schema.json refuses values that are not listed here.

# The image that you have built from the Containerfile, with its tag. It is required.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []
# Set this if pods have only IPv6 addresses.
ipv6: false

# To install only the driver, list the masters of an existing cluster, and name a Secret whose entry `key` holds an operator key.
external:
  masters: []
  keySecret: ""

master:
  # This cannot be changed later.
  replicas: 3
  # An empty name selects the default class. Use local disks, because Gabion replicates the data itself.
  storageClass: ""
  size: 20Gi
  # New ids for masters that have lost their volumes, by pod number, as in `"2": 4`.
  ids: {}
  # Settings from docs/reference/configuration.md, as in `cluster: {trash: 7d}`.
  settings: {}
  # Set this to false only for a trial. One node's failure can then stop the cluster.
  onePerNode: true
  resources: {requests: {cpu: 250m, memory: 512Mi}}
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []

chunkserver:
  replicas: 3
  # To lower `replicas`, list the servers that you have drained and removed, as in `[c4]`.
  removed: []
  storageClass: ""
  size: 100Gi
  settings: {}
  onePerNode: true
  resources: {requests: {cpu: 250m, memory: 512Mi}}
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []

gateway:
  enabled: true
  replicas: 2
  # Either name a Secret of the type kubernetes.io/tls, or allow plain HTTP inside the Kubernetes cluster.
  tlsSecret: ""
  allowHttp: false
  # Further options of `gabion serve s3`.
  options: []
  resources: {requests: {cpu: 100m, memory: 256Mi}}
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []

# The web console.
web:
  enabled: false
  replicas: 2
  # The address at which browsers reach it, and that of the OpenID Connect provider.
  url: ""
  issuer: ""
  # A Secret with the console's client key under `key`, and one with the secret of its registration under `secret`.
  keySecret: ""
  clientSecret: ""
  # Either name a Secret of the type kubernetes.io/tls, or allow plain HTTP between your ingress and the console.
  tlsSecret: ""
  allowHttp: false
  # Further options of `gabion serve web`.
  options: []
  resources: {requests: {cpu: 100m, memory: 256Mi}}
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []

# Backups of the metadata.
backup:
  enabled: true
  schedule: "17 3 * * *"
  keep: 14
  # Choose storage that does not depend on Gabion or on the masters' nodes.
  storageClass: ""
  size: 40Gi
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []

driver:
  enabled: true
  # The name of the driver, of its StorageClass and of its VolumeSnapshotClass.
  name: gabion
  # The directory that holds the volumes. It cannot be changed later.
  root: /kubernetes
  kubeletDirectory: /var/lib/kubelet
  # How long pods wait for the node service to resume their volumes before those fail.
  keepFor: 1h
  # With a `hostPath`, each node keeps the data that its pods read in that directory.
  diskCache: {hostPath: "", size: 100GiB}
  # Before you change `reclaimPolicy` or `parameters`, delete the StorageClass.
  storageClass:
    reclaimPolicy: Delete
    # uid, gid and mode of a new volume's directory. Put the mode in quotes.
    parameters: {}
    mountOptions: []
  controller:
    resources: {requests: {cpu: 10m, memory: 32Mi}}
    priorityClassName: system-cluster-critical
    nodeSelector: {}
    tolerations: []
  node:
    # All mounts of a node run in this container. Set no memory limit, because exceeding it would kill them all.
    resources: {requests: {cpu: 100m, memory: 256Mi}}
    priorityClassName: system-node-critical
    nodeSelector: {kubernetes.io/os: linux}
    tolerations: [{operator: Exists}]
  # The snapshotter runs only if the cluster has the snapshot API.
  sidecars:
    provisioner: registry.k8s.io/sig-storage/csi-provisioner:v5.3.0
    resizer: registry.k8s.io/sig-storage/csi-resizer:v1.14.0
    snapshotter: registry.k8s.io/sig-storage/csi-snapshotter:v8.3.0
