{{- if not .Values.external.masters }}
{{- /* The Secrets do not belong to the release, so uninstalling keeps them. The right to read them ends with the job. */}}
{{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade,pre-rollback" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $_ := set $hook "argocd.argoproj.io/hook" "PreSync" }}
{{ include "gabion.account" (list . "keys" `[{apiGroups: [""], resources: [secrets], verbs: [get, create, update]}]` $hook) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "gabion.metadata" (list . "keys") | nindent 2 }}
  annotations: {{ merge (dict "helm.sh/hook-weight" "1") $hook | toJson }}
spec:
  backoffLimit: 2
  template:
    spec:
      {{- include "gabion.unprivilegedPod" (list . .Values.master) | nindent 6 }}
      serviceAccountName: {{ .Release.Name }}-keys
      restartPolicy: Never
      containers:
        - name: keys
          {{- include "gabion.image" . | nindent 10 }}
          {{- include "gabion.confined" . | nindent 10 }}
          command: [gabion-csi, keys, {{ .Release.Name | quote }}, --namespace={{ .Release.Namespace }}, --chunkservers={{ include "gabion.text" .Values.chunkserver.replicas }}]
{{- end }}
