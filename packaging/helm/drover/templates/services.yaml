apiVersion: v1
kind: Service
metadata:
  name: {{ include "drover.name" . | quote }}
  labels:
    {{- include "drover.labels" . | nindent 4 }}
spec:
  # The name also resolves to pods that are not ready, because nodes must find each other to become ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ include "drover.selector" . }}
  ports:
    - {name: gossip-tcp, port: 7946, protocol: TCP}
    - {name: gossip-udp, port: 7946, protocol: UDP}
    - {name: transport, port: 7947, protocol: TCP}
---
# For clients. It routes only to ready nodes.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "drover.name" . }}-http
  labels:
    {{- include "drover.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{ include "drover.selector" . }}
  ports:
    {{- /* A service mesh would take a port named http for plain HTTP. */}}
    {{- $https := include "drover.https" . }}
    - {name: http, port: 8080, protocol: TCP, targetPort: http{{ if $https }}, appProtocol: https{{ end }}}
{{- with include "drover.proxyPorts" . }}
---
# For the clients of the types with entity: proxy.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "drover.name" $ }}-proxy
  labels:
    {{- include "drover.labels" $ | nindent 4 }}
spec:
  selector: {{ include "drover.selector" $ }}
  ports:
    {{- range splitList " " (trim .) }}
    - {name: http-{{ . }}, port: {{ . }}, protocol: TCP}
    {{- end }}
{{- end }}
