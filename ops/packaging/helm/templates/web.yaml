{{- /* A release that was upgraded with --reuse-values has no `web`. */}}
{{- if (.Values.web).enabled }}
{{- $this := list . "web" }}
{{- $values := .Values.web }}
apiVersion: v1
kind: Service
metadata: {{- include "gabion.metadata" $this | nindent 2 }}
spec:
  selector: {{ include "gabion.labels" $this }}
  ports: [{name: http, port: 9080}]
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
        - name: web
          command:
            - gabion-web
            - --quiet
            - --listen={{ include "gabion.anyAddress" . }}:9080
            - {{ print "--url=" (required "set web.url" $values.url) | quote }}
            - {{ print "--issuer=" (required "set web.issuer" $values.issuer) | quote }}
            {{- include "gabion.httpsOptions" $this | nindent 12 }}
            {{- if $values.clientSecret }}
            - --client-secret-file=/run/client/secret
            {{- end }}
          args: {{ toJson $values.options }}
          readinessProbe: {httpGet: {port: 9080, path: /healthz, scheme: {{ if $values.tlsSecret }}HTTPS{{ else }}HTTP{{ end }} }, timeoutSeconds: 5}
          # Nodes keep sending connections for a moment after the pod has left the Service.
          lifecycle: {preStop: {sleep: {seconds: 5}}}
          resources: {{ toJson $values.resources }}
          {{- include "gabion.client" . | nindent 10 }}
            {{- if $values.clientSecret }}
            - {name: client, mountPath: /run/client, readOnly: true}
            {{- end }}
            {{- if $values.tlsSecret }}
            - {name: tls, mountPath: /run/tls, readOnly: true}
            {{- end }}
      volumes:
        - {{ include "gabion.keyVolume" (required "set web.keySecret" $values.keySecret) }}
        {{- with $values.tlsSecret }}
        - {name: tls, secret: {secretName: {{ . | quote }}, defaultMode: 0440}}
        {{- end }}
        {{- with $values.clientSecret }}
        - {name: client, secret: {secretName: {{ . | quote }}, defaultMode: 0440}}
        {{- end }}
{{- end }}
