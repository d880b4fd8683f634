{{- if and .Values.backup.enabled (not .Values.external.masters) }}
{{- $this := list . "backup" }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "gabion.metadata" $this | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep}
spec: {{- include "gabion.claim" .Values.backup | nindent 2 }}
---
apiVersion: batch/v1
kind: CronJob
metadata: {{- include "gabion.metadata" $this | nindent 2 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec: {{- include "gabion.backupJob" . | nindent 6 }}
---
# A local volume is bound only when a pod uses it, so tools that wait for the claim need a first backup now. A job cannot be
# changed, so its name depends on its content.
apiVersion: batch/v1
kind: Job
metadata: {{- include "gabion.metadata" (list . (include "gabion.backupJob" . | sha256sum | trunc 8 | print "backup-")) | nindent 2 }}
spec: {{- include "gabion.backupJob" . | nindent 2 }}
{{- end }}

{{- define "gabion.backupJob" -}}
template:
  spec:
    {{- include "gabion.unprivilegedPod" (list . .Values.backup) | nindent 4 }}
    automountServiceAccountToken: false
    restartPolicy: OnFailure
    containers:
      - name: backup
        command:
          - sh
          - -c
          - gabion admin backup create /data/backups --keep {{ include "gabion.text" .Values.backup.keep }} --wait 10m && gabion-verify backup /data/backups
        {{- include "gabion.client" . | nindent 8 }}
          - {name: data, mountPath: /data}
          - {name: tmp, mountPath: /tmp}
    volumes:
      - {{ include "gabion.keyVolume" (print .Release.Name "-backup") }}
      - {name: data, persistentVolumeClaim: {claimName: {{ .Release.Name }}-backup}}
      - {name: tmp, emptyDir: {}}
{{- end }}
