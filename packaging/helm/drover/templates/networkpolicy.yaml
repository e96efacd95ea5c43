{{- if (.Values.networkPolicy).enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "drover.name" . | quote }}
  labels:
    {{- include "drover.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{ include "drover.selector" . }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{ include "drover.selector" . }}
      ports:
        - {port: 7946, protocol: TCP}
        - {port: 7946, protocol: UDP}
        - {port: 7947, protocol: TCP}
        - {port: 8080, protocol: TCP}
    - from:
        - podSelector:
            matchLabels: {app: {{ include "drover.name" . }}-check}
        {{- .Values.networkPolicy.clients | default (list (dict "podSelector" dict)) | toYaml | nindent 8 }}
      ports:
        - {port: 8080, protocol: TCP}
        {{- range include "drover.proxyPorts" . | splitList " " | compact }}
        - {port: {{ . }}, protocol: TCP}
        {{- end }}
{{- end }}
