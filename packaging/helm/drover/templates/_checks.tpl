{{- /* Refuses the mistakes that values.schema.json cannot express. */}}
{{- define "drover.checkValues" }}
{{- $name := include "drover.name" . }}
{{- /* With a longer name, the pods' revision label would exceed 63 bytes, and no pod would be created. */}}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,50}[a-z0-9])?$" $name) }}
  {{- fail (printf "the name %q must start with a letter and have at most 52 letters, digits and '-': %s" $name
    "set fullnameOverride") }}
{{- end }}
{{- /* The schema's own error would show only the regular expression. */}}
{{- $duration := "^([0-9.]+(ms|s|m|h|d))+$" }}
{{- range list
  (list "image.repository" .Values.image.repository "^(.*/)?[^:@/]+$" "a name without the tag, which is image.tag")
  (list "storage.size" .Values.storage.size "^[0-9]+(\\.[0-9]+)?[MGTP]i?$" "a size such as 100Gi")
  (list "backup.to" .Values.backup.to "^(s3://[^/]+.*|/.+)?$" "s3://BUCKET/PREFIX or the path of a shared volume")
  (list "backup.every" .Values.backup.every $duration "a duration such as 6h")
  (list "backup.keep" .Values.backup.keep $duration "a duration such as 30d") }}
  {{- if and (kindIs "string" (index . 1)) (not (regexMatch (index . 2) (index . 1))) }}
    {{- fail (printf "%s is %q: use %s" (first .) (index . 1) (last .)) }}
  {{- end }}
{{- end }}
{{- if and .Values.existingConfigMap .Values.config }}
  {{- fail "config has no effect with existingConfigMap: put these keys in your node.toml" }}
{{- end }}
{{- if hasKey (.Values.config | default dict) "type" }}
  {{- fail "config.type is not allowed: list the types under types" }}
{{- end }}
{{- range .Values.types }}
  {{- if and (not $.Values.existingConfigMap) (gt (int .min_replicas) (int $.Values.replicas)) }}
    {{- fail (printf "the type %s has min_replicas %d, so it could not write with replicas %d: %s" .name
      (int .min_replicas) (int $.Values.replicas)
      "raise replicas, or lower min_replicas in types and, in a running cluster, with drover cluster set") }}
  {{- end }}
  {{- if and (not $.Values.existingConfigMap) .proxy (gt (int $.Values.replicas) 1) }}
    {{- if not (or .proxy.forget .proxy.server_forgets) }}
      {{- fail (printf "the type %s could serve old copies of its keys: %s" .name
        "set proxy.release and proxy.forget, or proxy.server_forgets if the server keeps no key") }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if and (.Values.tls.certManager).issuerRef (not .Values.tls.certManager.enabled) }}
  {{- fail "tls.certManager.issuerRef has no effect: set tls.certManager.enabled, or remove it" }}
{{- end }}
{{- $variables := list }}
{{- range include "drover.env" . | fromYamlArray }}{{ $variables = append $variables .name }}{{ end }}
{{- include "drover.checkOverridden" (list "config" .Values.config $variables) }}
{{- if and (not .Values.backup.to) (or .Values.backup.secret .Values.backup.endpoint) }}
  {{- fail "backup.to is empty, so no backup would be taken: set it, or remove backup.secret and backup.endpoint" }}
{{- end }}
{{- $labels := merge dict (.Values.podLabels | default dict) (.Values.monitoring.labels | default dict) }}
{{- range $label, $_ := include "drover.labels" . | fromYaml }}
  {{- if hasKey $labels $label }}
    {{- fail (printf "the chart sets the label %s: remove it from podLabels and monitoring.labels" $label) }}
  {{- end }}
{{- end }}
{{- $mounts := .Values.volumeMounts | default list }}
{{- range .Values.sidecars }}
  {{- if has .name (list "drover" "tls") }}
    {{- fail (printf "a container in sidecars is named %s, like one of the chart's: rename it" .name) }}
  {{- end }}
  {{- $mounts = concat $mounts (.volumeMounts | default list) }}
  {{- range .ports }}
    {{- if eq (.name | default "") "http" }}
      {{- fail "a port in sidecars is named http, like the node's: rename it" }}
    {{- end }}
  {{- end }}
{{- end }}
{{- range $mounts }}
  {{- if eq .name "tls" }}
    {{- fail "the volume tls has the private keys of all pods: mount own-tls instead" }}
  {{- end }}
{{- end }}
{{- end }}

{{- /* Refuses a key of (list PATH VALUE VARIABLES) that a variable would override without notice. */}}
{{- define "drover.checkOverridden" }}
{{- $path := index . 0 }}
{{- $value := index . 1 }}
{{- $variable := printf "DROVER%s" (trimPrefix "config" $path) | replace "." "_" | upper }}
{{- if kindIs "map" $value }}
  {{- range $key, $child := $value }}
    {{- include "drover.checkOverridden" (list (printf "%s.%s" $path $key) $child (last $)) }}
  {{- end }}
{{- else if or (has $variable (last .)) (has (printf "%s_FILE" $variable) (last .)) }}
  {{- $variable = has $variable (last .) | ternary $variable (printf "%s_FILE" $variable) }}
  {{- fail (printf "the chart overrides %s with %s: remove the key, or set that variable in env" $path $variable) }}
{{- end }}
{{- end }}

{{- /* Compares the values with the cluster. lookup finds nothing under `helm template`, so it only refuses. */}}
{{- define "drover.checkCluster" }}
{{- $name := include "drover.name" . }}
{{- $replicas := int .Values.replicas }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
  {{- if gt (sub .spec.replicas $replicas) 1 }}
    {{- fail (printf "lowering replicas from %d to %d can lose data or the quorum: drain and remove one node at a time"
      (int .spec.replicas) $replicas) }}
  {{- end }}
  {{- /* A removed node may keep its vote until it is forgotten. Deleting its claim is the step after that. */}}
  {{- $last := printf "%s-%d" $name (int .spec.replicas) }}
  {{- if lt $replicas (int .spec.replicas) }}
    {{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s" $last) }}
      {{- fail (printf "the removal of %s is unfinished, so another can lose data or the quorum: %s data-%s" $last
        "make sure that it was drained, run drover cluster forget, and delete the claim" $last) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- with lookup "v1" "Secret" .Release.Namespace (include "drover.tlsSecret" .) }}
  {{- $secret := . }}
  {{- $suffix := include "drover.https" $ | empty | ternary "" "-http" }}
  {{- range until $replicas }}
    {{- $file := printf "%s-%d%s.pem" $name . $suffix }}
    {{- if not (or ($.Values.tls.certManager).enabled (hasKey ($secret.data | default dict) $file)) }}
      {{- fail (printf "the Secret %s has no %s: add it, as with packaging/kubernetes/secrets.sh %s %d --namespace %s"
        $secret.metadata.name $file $name $replicas $.Release.Namespace) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
