{{- define "drover.monitoringLabels" -}}
{{ merge (include "drover.labels" . | fromYaml) (.Values.monitoring.labels | default dict) | toYaml }}
{{- end }}
{{- $name := include "drover.name" . }}
{{- if .Values.monitoring.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ quote $name }}
  labels:
    {{- include "drover.monitoringLabels" . | nindent 4 }}
spec:
  selector:
    matchLabels: {{ include "drover.selector" . }}
  podMetricsEndpoints:
    - port: http
      interval: 15s
      authorization:
        credentials: {name: {{ include "drover.keysSecret" . | quote }}, key: read}
      {{- if include "drover.https" . }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}-http
        ca:
          secret: {name: {{ include "drover.tlsSecret" . | quote }}, key: ca.pem}
      {{- end }}
      # The alerts and the dashboard need these labels. A pod keeps its name in a restart, but not its address.
      relabelings:
        - {action: replace, targetLabel: job, replacement: drover}
        - {action: replace, targetLabel: cluster, replacement: {{ .Release.Namespace }}/{{ $name }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if .Values.monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ quote $name }}
  labels:
    {{- include "drover.monitoringLabels" . | nindent 4 }}
spec:
  {{- .Files.Get "files/drover-alerts.yml" | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  labels:
    {{- merge (include "drover.monitoringLabels" . | fromYaml) (dict "grafana_dashboard" "1") | toYaml | nindent 4 }}
data:
  drover.json: |
    {{- .Files.Get "files/drover-dashboard.json" | nindent 4 }}
{{- end }}
