{{/* Takes a prefix and a map, and writes TOML with dotted keys. `toToml` would turn integers into floats. */}}
{{- define "gabion.toml" }}
{{- range $key, $value := index . 1 }}
{{- if kindIs "map" $value }}
{{- include "gabion.toml" (list (printf "%s%s." (first $) $key) $value) }}
{{- else }}
{{ first $ }}{{ $key }} = {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* Takes the pod's number. */}}
{{- define "gabion.master.config" }}
{{- $root := first . }}
{{- $values := $root.Values.master }}
{{- $number := index . 1 | toString }}
{{- $any := include "gabion.anyAddress" $root -}}
id = {{ get $values.ids $number | default $number | int }}
join = {{ hasKey $values.ids $number }}
dir = "/data/master"
raft_listen = "{{ $any }}:7101"
client_listen = "{{ $any }}:7001"
http = "{{ $any }}:7051"
{{- include "gabion.toml" (list "" (merge (deepCopy $values.settings) (dict "cluster" (dict "tls" "require")))) }}
members = [
{{- range until (int $values.replicas) }}
{{- $member := add1 . | toString }}
{{- $host := include "gabion.host" (list $root "master" $member) }}
  { id = {{ get $values.ids $member | default $member | int }}, raft = "{{ $host }}:7101", client = "{{ $host }}:7001" },
{{- end }}
]
{{- end }}

{{/* Takes the pod's number. */}}
{{- define "gabion.chunkserver.config" }}
{{- $root := first . }}
{{- $any := include "gabion.anyAddress" $root -}}
name = "c{{ index . 1 }}"
dirs = ["/data/chunks"]
listen = "{{ $any }}:7201"
advertise = "{{ include "gabion.host" (list $root "chunkserver" (index . 1)) }}:7201"
http = "{{ $any }}:7251"
masters = {{ include "gabion.masters" $root | splitList "," | toJson }}
{{- include "gabion.toml" (list "" $root.Values.chunkserver.settings) }}
{{- end }}
