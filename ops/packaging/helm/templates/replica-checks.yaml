{{- /* A StatefulSet stops its surplus pods all at once, and ignores disruption budgets when it does. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (print .Release.Name "-master") }}
{{- $current := int .spec.replicas }}
{{- /* A set without pods was stopped by hand. */}}
{{- if and $current (ne $current (int $.Values.master.replicas)) }}
{{- fail (printf "the chart cannot change the number of masters; set `master.replicas` to %d" $current) }}
{{- end }}
{{- end }}

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (print .Release.Name "-chunkserver") }}
{{- range untilStep (int $.Values.chunkserver.replicas) (int .spec.replicas) 1 }}
{{- $name := print "c" (add1 .) }}
{{- if not (has $name $.Values.chunkserver.removed) }}
{{- fail (printf "this would stop the chunkserver %s; drain and remove it first, and then list it in `chunkserver.removed`" $name) }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The checks above see only `helm upgrade`. This policy also binds `helm rollback`, `kubectl scale` and Argo CD. */}}
{{- if and .Values.driver.enabled (not .Values.external.masters) }}
{{- $name := print .Values.driver.name "-servers" }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: {{ $name }}}
spec:
  matchConstraints:
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [statefulsets, statefulsets/scale]
        resourceNames: [{{ .Release.Name }}-master, {{ .Release.Name }}-chunkserver]
  variables:
    - {name: wanted, expression: "object.?spec.?replicas.orValue(0)"}
    - {name: removed, expression: "int(object.metadata.?annotations[?'gabion/removed-up-to'].orValue('0'))"}
  validations:
    # Stopping all servers loses nothing.
    - expression: >-
        variables.wanted == 0 || oldObject.?spec.?replicas.orValue(0) <= variables.wanted ||
        oldObject.spec.replicas <= variables.removed
      message: this would stop servers that hold data; drain and remove them first, and then list them in `chunkserver.removed`
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: {{ $name }}}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
  matchResources: {namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: {{ .Release.Namespace | quote }}}}}
{{- end }}
