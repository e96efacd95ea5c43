{{- $name := include "drover.name" . }}
{{- $current := include "drover.configMap" . }}
{{- $files := dict }}
{{- /* Helm would delete the ConfigMaps of pods that are not replaced yet. The upgrade after that deletes them. */}}
{{- range until (int (dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace $name))) }}
  {{- range dig "spec" "volumes" list (lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name .)) }}
    {{- if and (eq .name "config") .configMap }}
      {{- $old := lookup "v1" "ConfigMap" $.Release.Namespace .configMap.name }}
      {{- $release := dig "metadata" "annotations" "meta.helm.sh/release-name" "" $old }}
      {{- $chart := dig "metadata" "labels" "app.kubernetes.io/name" "" $old }}
      {{- if and (eq $release $.Release.Name) (eq $chart "drover") }}
        {{- $_ := set $files .configMap.name (get $old.data "node.toml") }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if not .Values.existingConfigMap }}
  {{- $_ := set $files $current (include "drover.config" (list .Values .Values.replicas)) }}
{{- end }}
{{- range $configMap, $file := $files }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $configMap }}
  labels:
    {{- include "drover.labels" $ | nindent 4 }}
  annotations:
    # Argo CD cannot look up the pods, so it must keep the ConfigMaps of earlier configurations.
    argocd.argoproj.io/sync-options: Prune=false
    argocd.argoproj.io/compare-options: IgnoreExtraneous
data:
  node.toml: |
    {{- trim $file | nindent 4 }}
{{- end }}
