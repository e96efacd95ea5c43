{{- /*
An upgrade replaces no pod, so Helm has nothing to wait for. This pod fails the upgrade before it changes anything, if a
new image does not run, or the cluster cannot spare the last node. Without either change, there is no pod.
*/}}
{{- $name := include "drover.name" . }}
{{- $image := include "drover.image" . }}
{{- $checks := dict }}
{{- $scheme := "http" }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
  {{- $pod := .spec.template.spec }}
  {{- $scheme = dig "readinessProbe" "httpGet" "scheme" "http" (first $pod.containers) | lower }}
  {{- $running := list }}
  {{- range concat $pod.containers ($pod.initContainers | default list) }}
    {{- $running = append $running .image }}
  {{- end }}
  {{- range $check, $new := dict "image" $image "tls-image" $.Values.tls.image }}
    {{- if and $new (not (has $new $running)) }}
      {{- $_ := set $checks $check (dict "image" $new "args" (list "version")) }}
    {{- end }}
  {{- end }}
  {{- if lt (int $.Values.replicas) (int .spec.replicas) }}
    {{- $args := list "cluster" "plan" "--lose" (printf "%s-%d" $name (int $.Values.replicas)) }}
    {{- $_ := set $checks "plan" (dict "image" ($.Values.tls.image | default $image) "args" $args) }}
  {{- end }}
{{- end }}
{{- if $checks }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-check
  {{- /* The proxy of a service mesh would keep running, and the pod would never succeed. */}}
  labels:
    app: {{ $name }}-check
    sidecar.istio.io/inject: "false"
    kuma.io/sidecar-injection: disabled
  annotations:
    linkerd.io/inject: disabled
    consul.hashicorp.com/connect-inject: "false"
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  restartPolicy: Never
  activeDeadlineSeconds: 240
  enableServiceLinks: false
  automountServiceAccountToken: false
  {{- range $key := list "serviceAccountName" "nodeSelector" "tolerations" }}
  {{- with get $.Values $key }}
  {{- dict $key . | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
  {{- with .Values.image.pullSecrets }}
  imagePullSecrets:
    {{- range . }}
    - name: {{ quote . }}
    {{- end }}
  {{- end }}
  securityContext:
    {{- toYaml .Values.podSecurityContext | nindent 4 }}
  containers:
    {{- range $check, $container := $checks }}
    - name: {{ $check }}
      image: {{ quote $container.image }}
      imagePullPolicy: {{ $.Values.image.pullPolicy }}
      args: {{ toJson $container.args }}
      resources:
        {{- toYaml $.Values.tls.resources | nindent 8 }}
      securityContext:
        {{- include "drover.containerSecurity" $ | nindent 8 }}
      {{- if eq $check "plan" }}
      env:
        - {name: DROVER_ADDRESS, value: "{{ $scheme }}://{{ $name }}-0.{{ $name }}.{{ $.Release.Namespace }}.svc:8080"}
        - {name: DROVER_CA_FILE, value: /etc/drover/tls/ca.pem}
        - {name: DROVER_TOKEN_FILE, value: /etc/drover/keys/admin}
      volumeMounts:
        - {name: ca, mountPath: /etc/drover/tls, readOnly: true}
        - {name: token, mountPath: /etc/drover/keys, readOnly: true}
      {{- end }}
    {{- end }}
  {{- if $checks.plan }}
  volumes:
    - name: ca
      secret: {secretName: {{ include "drover.tlsSecret" . | quote }}, items: [{key: ca.pem, path: ca.pem}]}
    - name: token
      secret: {secretName: {{ include "drover.keysSecret" . | quote }}, items: [{key: admin, path: admin}]}
  {{- end }}
{{- end }}
