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
