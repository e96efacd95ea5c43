apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "drover.name" . | quote }}
  labels:
    {{- include "drover.labels" . | nindent 4 }}
spec:
  # Evict one pod at a time to keep a quorum.
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "drover.selector" . }}
