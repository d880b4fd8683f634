{{/* A helper that needs more than the root context takes a list, which begins with that context. */}}

{{/* Takes the component. `gabion-csi rollout` finds pods by these labels. */}}
{{- define "gabion.labels" -}}
{app.kubernetes.io/name: gabion, app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}, app.kubernetes.io/component: {{ index . 1 }}}
{{- end }}

{{/* Takes the component. */}}
{{- define "gabion.metadata" -}}
name: {{ (first .).Release.Name }}-{{ index . 1 }}
namespace: {{ (first .).Release.Namespace | quote }}
labels: {{ include "gabion.labels" . }}
{{- end }}

{{/* Changes with every upgrade that changes anything. `.Release.Revision` would not do, because Argo CD always renders it as 1. */}}
{{- define "gabion.checksum" }}{{ list .Chart.Version .Values | toJson | sha256sum }}{{ end }}

{{/* Takes the component of a workload that the rollout watches. */}}
{{- define "gabion.workloadMetadata" -}}
{{ include "gabion.metadata" . }}
annotations:
  checksum/release: {{ include "gabion.checksum" (first .) | quote }}
{{- end }}

{{/* Takes the component and the number of a server. */}}
{{- define "gabion.host" -}}
{{- $set := printf "%s-%s" (first .).Release.Name (index . 1) -}}
{{ $set }}-{{ index . 2 }}.{{ $set }}.{{ (first .).Release.Namespace }}.svc
{{- end }}

{{- define "gabion.masters" -}}
{{- $own := list }}
{{- range until (int .Values.master.replicas) }}
{{- $own = append $own (printf "%s:7001" (include "gabion.host" (list $ "master" (add1 .)))) }}
{{- end }}
{{- .Values.external.masters | default $own | join "," }}
{{- end }}

{{/* Takes a string or a number. Helm reads numbers as floats, and would print a million as 1e+06. */}}
{{- define "gabion.text" }}{{ ternary . (toJson .) (kindIs "string" .) }}{{ end }}

{{- define "gabion.anyAddress" }}{{ ternary "[::]" "0.0.0.0" .Values.ipv6 }}{{ end }}

{{/* The volumes' Secrets have a namespace of their own, so that the controller has no rights where the root key is. */}}
{{- define "gabion.volumeNamespace" }}{{ .Values.driver.name | replace "." "-" }}-volumes{{ end }}

{{- define "gabion.image" -}}
image: {{ required "set `image` to the Gabion image that you have built; see docs/start/kubernetes.md" .Values.image | quote }}
imagePullPolicy: {{ .Values.imagePullPolicy }}
{{- end }}

{{/*
Takes the values with the pod's placement, and optionally the priority class for values that are reused from release 0.3.0.
Service links would look like Gabion's own environment variables.
*/}}
{{- define "gabion.pod" -}}
enableServiceLinks: false
imagePullSecrets: {{ (first .).Values.imagePullSecrets | toJson }}
nodeSelector: {{ (index . 1).nodeSelector | toJson }}
tolerations: {{ (index . 1).tolerations | toJson }}
{{- with dig "priorityClassName" (slice . 2 | first) (index . 1) }}
priorityClassName: {{ . | quote }}
{{- end }}
{{- end }}

{{- define "gabion.unprivilegedPod" -}}
{{ include "gabion.pod" . }}
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "gabion.confined" -}}
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
{{- end }}

{{/* A container that uses the cluster with the key in the volume `key`. Further volume mounts can follow. */}}
{{- define "gabion.client" -}}
{{ include "gabion.image" . }}
{{ include "gabion.confined" . }}
env:
  - {name: GABION_MASTERS, value: {{ include "gabion.masters" . | quote }}}
  - {name: GABION_KEY_FILE, value: /run/key/key}
  - {name: GABION_TLS, value: require}
volumeMounts:
  - {name: key, mountPath: /run/key, readOnly: true}
{{- end }}

{{/* Takes the name of the Secret. */}}
{{- define "gabion.keyVolume" -}}
{name: key, secret: {secretName: {{ . | quote }}, defaultMode: 0440}}
{{- end }}

{{/* Takes the values with the class and size. */}}
{{- define "gabion.claim" -}}
accessModes: [ReadWriteOnce]
resources: {requests: {storage: {{ include "gabion.text" .size }}}}
{{- with .storageClass }}
storageClassName: {{ . | quote }}
{{- end }}
{{- end }}

{{/* Takes the component, its rules and its annotations. Creates a service account with rights in the release's namespace. */}}
{{- define "gabion.account" -}}
{{- $name := printf "%s-%s" (first .).Release.Name (index . 1) }}
{{- $metadata := printf "%s\nannotations: %s" (include "gabion.metadata" .) (index . 3 | toJson) | nindent 2 -}}
apiVersion: v1
kind: ServiceAccount
metadata: {{- $metadata }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- $metadata }}
rules: {{ index . 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}, namespace: {{ (first .).Release.Namespace | quote }}}]
{{- end }}

{{/* The options with which the gateway or the console chooses between HTTPS and HTTP. Takes the root and the name of the part. */}}
{{- define "gabion.httpsOptions" }}
{{- $part := index . 1 }}
{{- $values := index (index . 0).Values $part }}
{{- if $values.tlsSecret -}}
- --tls-certificate=/run/tls/tls.crt
- --tls-key=/run/tls/tls.key
{{- else if $values.allowHttp -}}
- --allow-http
{{- else }}
{{- fail (printf "set `%[1]s.tlsSecret` to serve HTTPS, `%[1]s.allowHttp=true` to serve plain HTTP, or `%[1]s.enabled=false`" $part) }}
{{- end }}
{{- end }}
