# Six servers share two nodes and one disk.
image: localhost/gabion:1
imagePullPolicy: Never
master: {storageClass: local, onePerNode: false, resources: {requests: {cpu: 10m}}, settings: {raft: {heartbeat: 300ms}, health: {free_percent: 0}}}
chunkserver: {storageClass: local, onePerNode: false, resources: {requests: {cpu: 10m}}, settings: {allow_shared_disks: true}}
gateway: {replicas: 1}
backup: {storageClass: local}
driver:
  sidecars: {provisioner: "localhost/provisioner:1", resizer: "localhost/resizer:1", snapshotter: "localhost/snapshotter:1"}
