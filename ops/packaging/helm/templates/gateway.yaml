{{- if and .Values.gateway.enabled (not .Values.external.masters) }}
{{- $this := list . "gateway" }}
{{- $values := .Values.gateway }}
apiVersion: v1
kind: Service
metadata: {{- include "gabion.metadata" $this | nindent 2 }}
spec:
  selector: {{ include "gabion.labels" $this }}
  ports: [{name: s3, port: 9000}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "gabion.metadata" $this | nindent 2 }}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {{ include "gabion.labels" $this }}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "gabion.metadata" $this | nindent 2 }}
spec:
  replicas: {{ include "gabion.text" $values.replicas }}
  selector: {matchLabels: {{ include "gabion.labels" $this }}}
  template:
    metadata:
      labels: {{ include "gabion.labels" $this }}
    spec:
      {{- include "gabion.unprivilegedPod" (list . $values) | nindent 6 }}
      automountServiceAccountToken: false
      containers:
        - name: gateway
          command:
            - gabion-s3
            - --quiet
            - --listen={{ include "gabion.anyAddress" . }}:9000
            {{- include "gabion.httpsOptions" $this | nindent 12 }}
          args: {{ toJson $values.options }}
          readinessProbe: {httpGet: {port: 9000, path: /_health}, timeoutSeconds: 5}
          # Nodes keep sending connections for a moment after the pod has left the Service.
          lifecycle: {preStop: {sleep: {seconds: 5}}}
          resources: {{ toJson $values.resources }}
          {{- include "gabion.client" . | nindent 10 }}
            {{- if $values.tlsSecret }}
            - {name: tls, mountPath: /run/tls, readOnly: true}
            {{- end }}
      volumes:
        - {{ include "gabion.keyVolume" (print .Release.Name "-gateway") }}
        {{- with $values.tlsSecret }}
        - {name: tls, secret: {secretName: {{ . | quote }}, defaultMode: 0440}}
        {{- end }}
{{- end }}
