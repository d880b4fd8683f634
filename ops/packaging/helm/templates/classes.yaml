{{- if .Values.driver.enabled }}
{{- $name := .Values.driver.name | quote }}
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: {{ $name }}}
spec:
  attachRequired: false
  # Changing the group of every file would delay a pod with a large volume for minutes.
  fsGroupPolicy: None
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: {{ $name }}}
provisioner: {{ $name }}
allowVolumeExpansion: true
reclaimPolicy: {{ .Values.driver.storageClass.reclaimPolicy }}
mountOptions: {{ toJson .Values.driver.storageClass.mountOptions }}
parameters:
  csi.storage.k8s.io/node-stage-secret-name: ${pv.name}
  csi.storage.k8s.io/node-stage-secret-namespace: {{ include "gabion.volumeNamespace" . }}
  {{- range $key, $value := .Values.driver.storageClass.parameters }}
  {{- if and (eq $key "mode") (kindIs "float64" $value) }}
  {{- fail "put the parameter `mode` in quotes, because YAML changes a number such as 0770" }}
  {{- end }}
  {{ $key }}: {{ include "gabion.text" $value | quote }}
  {{- end }}
{{- if .Capabilities.APIVersions.Has "snapshot.storage.k8s.io/v1" }}
---
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata: {name: {{ $name }}}
driver: {{ $name }}
deletionPolicy: Delete
{{- end }}
{{- end }}
