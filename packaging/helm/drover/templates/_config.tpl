{{- /* Renders node.toml from (list VALUES BOOTSTRAP_EXPECT). */}}
{{- define "drover.config" -}}
{{- $values := first . }}
{{- $config := dict "data_dir" "/var/lib/drover" "type" ($values.types | default list)
  "gossip" (dict "bind" "0.0.0.0:7946") "transport" (dict "bind" "0.0.0.0:7947")
  "tls" (dict "ca" "/etc/drover/tls/ca.pem") "raft" (dict "bootstrap_expect" (last .)) }}
{{- $config = mustMergeOverwrite $config (deepCopy ($values.config | default dict)) }}
{{- $tables := "" }}
{{- range $key, $value := $config }}
  {{- if kindIs "map" $value }}
    {{- $tables = printf "%s\n[%s]\n%s" $tables $key (include "drover.tomlTable" $value) }}
  {{- else if and (has $key (list "type" "router" "routee")) (kindIs "slice" $value) }}
    {{- range $value }}
      {{- $tables = printf "%s\n[[%s]]\n%s" $tables $key (include "drover.tomlTable" .) }}
    {{- end }}
  {{- else }}
    {{- include "drover.tomlTable" (dict $key $value) }}
  {{- end }}
{{- end }}
{{- $tables }}
{{- end }}

{{- /* Renders one line for each key that is not null. */}}
{{- define "drover.tomlTable" -}}
{{- range $key, $value := . }}
  {{- if not (kindIs "invalid" $value) }}
    {{- regexMatch "^[A-Za-z0-9_-]+$" $key | ternary $key (toJson $key) }} = {{ include "drover.tomlValue" $value }}
    {{- "\n" }}
  {{- end }}
{{- end }}
{{- end }}

{{- /* Helm reads all numbers as floats, so toToml writes 2 as 2.0, and printing gives 1e+06. toJson does neither. */}}
{{- define "drover.tomlValue" -}}
{{- if kindIs "map" . }}
  {{- printf "{%s}" (include "drover.tomlTable" . | trim | replace "\n" ", ") }}
{{- else if kindIs "slice" . }}
  {{- $items := list }}
  {{- range . }}{{ $items = append $items (include "drover.tomlValue" .) }}{{ end }}
  {{- printf "[%s]" (join ", " $items) }}
{{- else }}
  {{- toJson . }}
{{- end }}
{{- end }}
