{{- if not .Values.external.masters }}
{{- $rules := `[{apiGroups: [""], resources: [pods], verbs: [list, delete]}, {apiGroups: [apps], resources: [statefulsets], verbs: [get]}]` }}
{{ include "gabion.account" (list . "rollout" $rules dict) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "gabion.metadata" (list . "rollout") | nindent 2 }}
  annotations: {helm.sh/hook: "post-install,post-upgrade,post-rollback"}
spec:
  ttlSecondsAfterFinished: 86400
  # Two pods of this job could each stop a server.
  podReplacementPolicy: Failed
  template:
    metadata:
      annotations: {kubectl.kubernetes.io/default-container: rollout}
    spec:
      {{- include "gabion.unprivilegedPod" (list . .Values.master) | nindent 6 }}
      serviceAccountName: {{ .Release.Name }}-rollout
      restartPolicy: OnFailure
      containers:
        - name: rollout
          command: [gabion-csi, rollout, {{ .Release.Name | quote }}, --namespace={{ .Release.Namespace }}]
          {{- include "gabion.client" . | nindent 10 }}
        # Otherwise any client key without a grant, such as the gateway's, could read every volume.
        - name: confine-keys
          command:
            - sh
            - -ec
            - |
              export GABION_WAIT=1h
              {{- if .Values.gateway.enabled }}
              gabion mkdir -p /s3
              gabion admin key grant gateway /s3 --write --apply
              {{- end }}
              gabion admin key default none --apply
          {{- include "gabion.client" . | nindent 10 }}
      volumes: [{{ include "gabion.keyVolume" (print .Release.Name "-admin") }}]
{{- end }}
