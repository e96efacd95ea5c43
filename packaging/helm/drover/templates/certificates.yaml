{{- with $issuer := (.Values.tls.certManager).issuerRef }}
{{- $name := include "drover.name" $ }}
{{- $cluster := ($.Values.config).cluster | default "drover" }}
{{- $roles := ($.Values.config).roles | default (list "compute" "coordinator") | sortAlpha | join "&role=" }}
{{- range include "drover.certificates" $ | fromYamlArray }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ . }}
  labels:
    {{- include "drover.labels" $ | nindent 4 }}
spec:
  secretName: {{ . }}-tls
  issuerRef: {{ toJson $issuer }}
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  {{- if hasSuffix "-http" . }}
  {{- $service := printf "%s-http.%s" $name $.Release.Namespace }}
  {{- $pod := printf "%s.%s.%s.svc" (trimSuffix "-http" .) $name $.Release.Namespace }}
  {{- $hosts := list "localhost" (printf "%s-http" $name) $service (printf "%s.svc" $service)
    (printf "%s.svc.cluster.local" $service) $pod }}
  dnsNames: {{ concat $hosts ($.Values.tls.certManager.hosts | default list) | toJson }}
  usages: [digital signature, server auth]
  {{- else }}
  commonName: {{ . }}
  uris: [{{ printf "drover:///%s/%s?role=%s" $cluster . $roles | quote }}]
  usages: [digital signature, server auth, client auth]
  {{- end }}
{{- end }}
{{- end }}
