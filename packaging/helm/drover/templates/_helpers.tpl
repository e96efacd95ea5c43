{{- define "drover.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{- define "drover.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default (printf "v%s" .Chart.AppVersion) }}
{{- end }}

{{- /* Each configuration has its own ConfigMap. The name ignores bootstrap_expect, so scaling needs no restart. */}}
{{- define "drover.configMap" -}}
{{- $sum := include "drover.config" (list .Values 0) | sha256sum | trunc 10 }}
{{- .Values.existingConfigMap | default (printf "%s-config-%s" (include "drover.name" .) $sum) }}
{{- end }}

{{- /* Is "true" or empty. Without tls.https, a running cluster keeps its scheme, and a new one gets HTTPS. */}}
{{- define "drover.https" -}}
{{- $name := include "drover.name" . }}
{{- $https := .Values.tls.https }}
{{- if not (kindIs "bool" $https) }}
  {{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
  {{- /* The pods outlast a StatefulSet that is recreated to grow its volumes. */}}
  {{- $pod := dig "spec" "template" dict $set | default (lookup "v1" "Pod" .Release.Namespace (printf "%s-0" $name)) }}
  {{- $https = true }}
  {{- range dig "spec" "containers" list $pod }}
    {{- if eq (.name | default "drover") "drover" }}
      {{- $https = eq (dig "readinessProbe" "httpGet" "scheme" "HTTP" .) "HTTPS" }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if $https }}true{{ end }}
{{- end }}

{{- /* Lists POD, and POD-http with HTTPS, for each pod that gets its certificates from cert-manager. */}}
{{- define "drover.certificates" -}}
{{- if (.Values.tls.certManager).enabled }}
{{- $https := include "drover.https" . }}
{{- range until (int (max .Values.replicas (.Values.tls.certManager.pods | default 0))) }}
- {{ include "drover.name" $ }}-{{ . }}
{{- if $https }}
- {{ include "drover.name" $ }}-{{ . }}-http
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "drover.tlsSecret" -}}
{{ .Values.tls.secret | default (printf "%s-tls" (include "drover.name" .)) }}
{{- end }}

{{- define "drover.keysSecret" -}}
{{ .Values.tokens.secret | default (printf "%s-keys" (include "drover.name" .)) }}
{{- end }}

{{- /*
An application's own pods may have the label app with the name of the release. The name drover keeps the selector of
the released manifests: it is immutable, and their pods have no other label.
*/}}
{{- define "drover.selector" -}}
{{- $name := include "drover.name" . -}}
{app: {{ quote $name }}{{ if ne $name "drover" }}, app.kubernetes.io/name: drover{{ end }}}
{{- end }}

{{- /* No label has a version, so a new chart alone does not outdate the pods. */}}
{{- define "drover.labels" -}}
app: {{ include "drover.name" . | quote }}
app.kubernetes.io/name: drover
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "drover.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end }}

{{- /* Covers shutdown_timeout and 5 s to exit, and then the 70 s that a service may take to stop. */}}
{{- define "drover.gracePeriod" -}}
{{- $start := toDate "2006" "2000" }}
{{- $end := mustDateModify (dig "shutdown_timeout" "30s" (.Values.config | default dict)) $start }}
{{- $extra := empty .Values.sidecars | ternary 30 90 }}
{{- /* In Helm 3.18.0, a 0 counts as empty only after the conversion. */}}
{{- int .Values.terminationGracePeriodSeconds | default (add $extra (sub $end.Unix $start.Unix)) }}
{{- end }}

{{- /* The node's variables that take precedence over node.toml, and those that the commands in its container need. */}}
{{- define "drover.env" -}}
{{- $name := include "drover.name" . -}}
- name: DROVER_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
{{- /* Kubernetes 1.35 and later copy this label from the worker. Without it, the node has no zone. */}}
- name: DROVER_ZONE
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
{{- with .Values.tagsFromLabels }}
{{- $tags := deepCopy (($.Values.config).tags | default dict) }}
{{- range $i, $tag := keys . | sortAlpha }}
{{- $_ := set $tags $tag (printf "$(POD_TAG_%d)" $i) }}
- name: POD_TAG_{{ $i }}
  valueFrom: {fieldRef: {fieldPath: {{ printf "metadata.labels['%s']" (get $.Values.tagsFromLabels $tag) | quote }}}}
{{- end }}
- {name: DROVER_TAGS, value: {{ include "drover.tomlValue" $tags | quote }}}
{{- end }}
- name: POD_IP
  valueFrom: {fieldRef: {fieldPath: status.podIP}}
- {name: DROVER_GOSSIP_ADVERTISE, value: $(POD_IP)}
- {name: DROVER_TRANSPORT_ADVERTISE, value: $(POD_IP)}
{{- /*
A single node bootstraps only if it has nothing to join. A pod that `kubectl scale` adds would do the same, so the
certificate is then the first pod's, without which the others exit.
*/}}
{{- $single := eq (int .Values.replicas) 1 }}
- {name: DROVER_GOSSIP_JOIN, value: "{{ $single | ternary "[]" (printf "%s:7946" $name) }}"}
{{- if .Values.existingConfigMap }}
- {name: DROVER_RAFT_BOOTSTRAP_EXPECT, value: "{{ int .Values.replicas }}"}
{{- end }}
- {name: DROVER_TLS_CERT, value: /etc/drover/tls/{{ $single | ternary (printf "%s-0" $name) "$(DROVER_NAME)" }}.pem}
- {name: DROVER_TLS_KEY, value: /etc/drover/tls/$(DROVER_NAME)-key.pem}
{{- /* The file takes the place of any keys in node.toml. */}}
- {name: DROVER_GOSSIP_KEYS, value: "[]"}
- {name: DROVER_GOSSIP_KEYS_FILE, value: /etc/drover/keys/gossip}
- {name: DROVER_HTTP_ADDRESS, value: "0.0.0.0:8080"}
- {name: DROVER_HTTP_TOKENS_ADMIN_FILE, value: /etc/drover/keys/admin}
- {name: DROVER_HTTP_TOKENS_CLIENT_FILE, value: /etc/drover/keys/client}
- {name: DROVER_HTTP_TOKENS_READ_FILE, value: /etc/drover/keys/read}
- {name: DROVER_TOKEN_FILE, value: /etc/drover/keys/admin}
{{- if include "drover.https" . }}
{{- /* A certificate cannot name the pod's IP address. This name does not depend on the cluster's domain. */}}
- {name: DROVER_HTTP_ADVERTISE, value: $(DROVER_NAME).{{ $name }}.{{ .Release.Namespace }}.svc}
- {name: DROVER_HTTP_TLS_CERT, value: /etc/drover/tls/$(DROVER_NAME)-http.pem}
- {name: DROVER_HTTP_TLS_KEY, value: /etc/drover/tls/$(DROVER_NAME)-http-key.pem}
- {name: DROVER_ADDRESS, value: "https://localhost:8080"}
- {name: DROVER_CA_FILE, value: /etc/drover/tls/ca.pem}
{{- else }}
- {name: DROVER_HTTP_ADVERTISE, value: $(POD_IP)}
- {name: DROVER_HTTP_ALLOW_UNENCRYPTED, value: "true"}
{{- end }}
{{- with .Values.backup }}
{{- if .to }}
- {name: DROVER_BACKUP_TO, value: {{ quote .to }}}
- {name: DROVER_BACKUP_EVERY, value: {{ quote .every }}}
- {name: DROVER_BACKUP_KEEP, value: {{ quote .keep }}}
{{- with .endpoint }}
- {name: DROVER_BACKUP_ENDPOINT, value: {{ quote . }}}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* The ports of the proxy types, each after a space. */}}
{{- define "drover.proxyPorts" -}}
{{- range .Values.types }}{{ with (.proxy).listen }} {{ splitList ":" . | last }}{{ end }}{{ end }}
{{- end }}
