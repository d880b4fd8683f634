{{/*
Refuses values that cannot work. If their part is not installed, it only returns warnings, which the schema could not do.
NOTES.txt includes this, and Helm evaluates that file even for `helm template`.
*/}}
{{- define "gabion.checkValues" }}
{{- $hasServers := not .Values.external.masters }}
{{- $hasBackup := and $hasServers .Values.backup.enabled }}
{{- range $part, $isInstalled := dict "servers" $hasServers "backup" $hasBackup "driver" .Values.driver.enabled }}
{{- with include (printf "gabion.%s.mistakes" $part) $ }}
{{- if $isInstalled }}{{ fail (print "invalid values:" .) }}{{ end }}

WARNING: These values are not used now, but would be refused if you installed the {{ $part }}:{{ . }}
{{- end }}
{{- end }}
{{- if and $hasServers .Values.external.keySecret }}

WARNING: `external.keySecret` is ignored, because `external.masters` is empty. This release runs a cluster of its own.
{{- end }}
{{- end }}

{{- define "gabion.servers.mistakes" }}
{{- if not (int (.Values.master).replicas) }}
- `master.replicas` must be at least 1
{{- end }}
{{- range $server, $known := .Files.Get "settings.yaml" | fromYaml }}
{{- range include "gabion.toml" (list "" (index $.Values $server).settings) | splitList "\n" | compact }}
{{- $key := regexReplaceAll `=.*|["' ]` . "" }}
{{- if not (has $key $known) }}
- `{{ $server }}.settings.{{ $key }}` is unknown, or is set by the chart; see docs/reference/configuration.md
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "gabion.backup.mistakes" }}
{{- if not (include "gabion.text" (.Values.backup).keep | atoi) }}
- `backup.keep` must be at least 1
{{- end }}
{{- end }}

{{- define "gabion.driver.mistakes" }}
{{- $driver := .Values.driver }}
{{- if not (toString $driver.keepFor | regexMatch `^\s*\+?[0-9]+\s*(ms|s|m|h|d)\s*$`) }}
- `driver.keepFor` must be a whole number with a unit, such as 90s, 30m or 1h
{{- end }}
{{- $root := toString $driver.root }}
{{- if or (not (hasPrefix "/" $root)) (regexMatch `/\.\.?(/|$)` $root) }}
- `driver.root` must be an absolute path without `.` or `..`
{{- end }}
{{- /* This accepts the same names and spellings as client/csi/src/capability.rs. */}}
{{- $known := list "ro" "read-only" "noexec" "sync" "exclusive" "allow-idmap" "now" "write-back" "local-locks" "cache=" "memory=" "wait=" "uid=" "gid=" }}
{{- $implied := list "" "rw" "defaults" "noatime" "nodiratime" "nodev" "nosuid" "allow-other" }}
{{- range ($driver.storageClass).mountOptions | join "," | splitList "," }}
{{- $name := regexReplaceAll "^(--)+" (trim .) "" | replace "_" "-" | regexFind "^[^=]*=?" }}
{{- if not (has $name (concat $known $implied)) }}
- `driver.storageClass.mountOptions` has the unknown option {{ quote . }}; the options are {{ join ", " $known }}
{{- end }}
{{- end }}
{{- end }}
