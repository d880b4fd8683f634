{{- if .Values.driver.enabled }}
{{- $this := list . "controller" }}
{{- $secret := print .Release.Name "-controller" }}
{{- if .Values.external.masters }}
{{- $secret = required "set `external.keySecret` to a Secret whose entry `key` holds an operator key" .Values.external.keySecret }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "gabion.metadata" $this | nindent 2 }}
spec:
  # Mounted volumes do not need the controller.
  replicas: 1
  strategy: {type: Recreate}
  selector: {matchLabels: {{ include "gabion.labels" $this }}}
  template:
    metadata:
      labels: {{ include "gabion.labels" $this }}
    spec:
      {{- include "gabion.unprivilegedPod" (list . .Values.driver.controller "system-cluster-critical") | nindent 6 }}
      serviceAccountName: {{ .Release.Name }}-controller
      containers:
        - name: controller
          command:
            - gabion-csi
            - controller
            - --socket=/run/csi/csi.sock
            - --driver-name={{ .Values.driver.name }}
            - {{ print "--root=" .Values.driver.root | quote }}
            - --namespace={{ include "gabion.volumeNamespace" . }}
          resources: {{ toJson .Values.driver.controller.resources }}
          {{- include "gabion.client" . | nindent 10 }}
            - {name: socket, mountPath: /run/csi}
        {{- range $name, $image := .Values.driver.sidecars }}
        {{- if or (ne $name "snapshotter") ($.Capabilities.APIVersions.Has "snapshot.storage.k8s.io/v1") }}
        - name: {{ $name }}
          image: {{ $image | quote }}
          imagePullPolicy: {{ $.Values.imagePullPolicy }}
          args:
            - --csi-address=/run/csi/csi.sock
            - --leader-election
            - --timeout=1m
            {{- if eq $name "resizer" }}
            # Volumes grow while they are in use, so the resizer need not watch pods.
            - --handle-volume-inuse-error=false
            {{- end }}
          {{- include "gabion.confined" $ | nindent 10 }}
          resources: {{ toJson $.Values.driver.controller.resources }}
          volumeMounts: [{name: socket, mountPath: /run/csi}]
        {{- end }}
        {{- end }}
      volumes:
        - {{ include "gabion.keyVolume" $secret }}
        - {name: socket, emptyDir: {}}
{{- end }}
