{{- if .Values.driver.enabled }}
{{- $driver := .Values.driver }}
{{- $cache := $driver.diskCache | default dict }}
{{- $kubelet := clean $driver.kubeletDirectory }}
{{- $plugin := printf "%s/plugins/%s" $kubelet $driver.name }}
{{- /* /run is in memory, so the volumes' keys reach no disk, and their records end with the mounts at a reboot. */}}
{{- $state := printf "{name: state, hostPath: {path: /run/gabion-csi/%s, type: DirectoryOrCreate}}" $driver.name }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "gabion.metadata" (list . "node") | nindent 2 }}
---
# The kubelet passes on only the first access mode of a volume, so the node service looks up the others.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: {{ $driver.name }}-node}
rules: [{apiGroups: [""], resources: [persistentvolumes], verbs: [list]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: {{ $driver.name }}-node}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $driver.name }}-node}
subjects: [{kind: ServiceAccount, name: {{ .Release.Name }}-node, namespace: {{ .Release.Namespace | quote }}}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "gabion.workloadMetadata" (list . "node") | nindent 2 }}
spec:
  # The new pod takes the mounts over before the old one stops.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}
  selector: {matchLabels: {{ include "gabion.labels" (list . "node") }}}
  template:
    metadata:
      labels: {{ include "gabion.labels" (list . "node") }}
    spec:
      {{- include "gabion.pod" (list . $driver.node "system-node-critical") | nindent 6 }}
      serviceAccountName: {{ .Release.Name }}-node
      # The kernel names the thread behind a request only if the mount can see it. Races and signals depend on that.
      hostPID: true
      # The mounts store their buffers first, and may have to wait for the cluster.
      terminationGracePeriodSeconds: 300
      containers:
        - name: node
          {{- include "gabion.image" . | nindent 10 }}
          command:
            - gabion-csi
            - node
            - --node=$(NODE)
            - --driver-name={{ $driver.name }}
            - --socket={{ $plugin }}/csi.sock
            - --registry={{ $kubelet }}/plugins_registry
            - --state=/run/gabion/volumes
            - --keeper=/run/gabion/keeper.sock
            - --keep-for={{ $driver.keepFor }}
            - --ready-file=/run/ready
          env:
            - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: GABION_MASTERS, value: {{ include "gabion.masters" . | quote }}}
            - {name: GABION_TLS, value: require}
            {{- if $cache.hostPath }}
            - {name: GABION_DISK_CACHE, value: /var/cache/gabion}
            - {name: GABION_DISK_CACHE_SIZE, value: {{ $cache.size | quote }}}
            {{- end }}
          securityContext: {privileged: true, runAsUser: 0, runAsGroup: 0}
          readinessProbe: {exec: {command: [test, -e, /run/ready]}, timeoutSeconds: 10}
          resources: {{ toJson $driver.node.resources }}
          volumeMounts:
            - {name: kubelet, mountPath: {{ $kubelet }}, mountPropagation: Bidirectional}
            - {name: state, mountPath: /run/gabion}
            {{- if $cache.hostPath }}
            - {name: cache, mountPath: /var/cache/gabion}
            {{- end }}
      volumes:
        - {name: kubelet, hostPath: {path: {{ $kubelet }}, type: Directory}}
        - {{ $state }}
        {{- if $cache.hostPath }}
        - {name: cache, hostPath: {path: {{ $cache.hostPath | quote }}, type: DirectoryOrCreate}}
        {{- end }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "gabion.workloadMetadata" (list . "keeper") | nindent 2 }}
spec:
  # Volumes fail if a node's keeper and node service stop at the same time, so the rollout replaces the keepers.
  updateStrategy: {type: OnDelete}
  selector: {matchLabels: {{ include "gabion.labels" (list . "keeper") }}}
  template:
    metadata:
      labels: {{ include "gabion.labels" (list . "keeper") }}
    spec:
      {{- include "gabion.pod" (list . $driver.node "system-node-critical") | nindent 6 }}
      automountServiceAccountToken: false
      securityContext: {runAsUser: 0, runAsGroup: 0}
      containers:
        - name: keeper
          {{- include "gabion.image" . | nindent 10 }}
          {{- include "gabion.confined" . | nindent 10 }}
          command: [gabion-mount, --foreground, --keep=/run/gabion/keeper.sock, --wait={{ $driver.keepFor }}]
          resources: {requests: {cpu: 5m, memory: 16Mi}}
          volumeMounts: [{name: state, mountPath: /run/gabion}]
      volumes: [{{ $state }}]
{{- end }}
