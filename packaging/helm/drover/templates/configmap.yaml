{{- if not .Values.existingConfigMap -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "drover.name" . }}-config
  labels:
    {{- include "drover.labels" . | nindent 4 }}
data:
  node.toml: |
    {{- include "drover.config" (list .Values .Values.replicas) | trim | nindent 4 }}
{{- end }}
