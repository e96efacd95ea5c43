{{- include "drover.checkValues" . }}
{{- include "drover.checkCluster" . }}
{{- $name := include "drover.name" . }}
{{- $selector := include "drover.selector" . }}
{{- $image := include "drover.image" . }}
{{- $scheme := include "drover.https" . | empty | ternary "HTTP" "HTTPS" }}
{{- $copy := "tls, copy, --from, /etc/drover/all-tls, --to, /etc/drover/tls" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $name }}
  labels:
    {{- include "drover.labels" . | nindent 4 }}
spec:
  serviceName: {{ quote $name }}
  replicas: {{ int .Values.replicas }}
  # Start all pods together: none is ready until bootstrap completes.
  podManagementPolicy: Parallel
  # With Parallel, Kubernetes' rolling update deletes a ready pod while another is down, which loses the quorum. After a
  # change to the template, run roll.sh. The null lets `kubectl apply` convert a StatefulSet that has rolling updates.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  selector:
    matchLabels: {{ $selector }}
  template:
    metadata:
      labels:
        {{- include "drover.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        kubectl.kubernetes.io/default-container: drover
        {{- if not .Values.existingConfigMap }}
        # Outdates the pods when node.toml changes. It ignores bootstrap_expect, so scaling needs no restart.
        checksum/config: {{ include "drover.config" (list .Values 0) | sha256sum | quote }}
        {{- end }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      # Covers shutdown_timeout, 5 s to exit, and the sidecars.
      terminationGracePeriodSeconds: {{ include "drover.gracePeriod" . }}
      enableServiceLinks: false
      automountServiceAccountToken: false
      {{- range $key := list "serviceAccountName" "priorityClassName" "nodeSelector" "tolerations" }}
      {{- with get $.Values $key }}
      {{- dict $key . | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if not (hasKey (.Values.affinity | default dict) "podAntiAffinity") }}
        podAntiAffinity:
          {{- if .Values.onePodPerWorker }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{ $selector }}
          {{- end }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {{ $selector }}
        {{- end }}
      {{- if eq .Values.zoneSpread "required" }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{ $selector }}
      {{- end }}
      initContainers:
        # A StatefulSet cannot name a Secret for each pod, and a subPath mount is never updated. So only this container
        # mounts the keys of all pods. It keeps a copy of this pod's files for the node.
        - name: tls
          image: {{ .Values.tls.image | default $image | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          restartPolicy: Always
          args: [{{ $copy }}, --watch]
          env:
            - name: DROVER_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
          # Holds the node back until its files are there. With a startupProbe instead, a restarted kubelet of 1.35.0 to
          # 1.35.3 would never restart a node that exits.
          lifecycle:
            postStart:
              exec:
                command: [/usr/bin/drover, {{ $copy }}]
          resources:
            {{- toYaml .Values.tls.resources | nindent 12 }}
          securityContext:
            {{- include "drover.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - {name: tls, mountPath: /etc/drover/all-tls, readOnly: true}
            - {name: own-tls, mountPath: /etc/drover/tls}
        {{- range .Values.sidecars }}
        {{- $sidecar := deepCopy . }}
        {{- $_ := set $sidecar "restartPolicy" "Always" }}
        {{- if not (hasKey . "securityContext") }}
        {{- $_ := omit (include "drover.containerSecurity" $ | fromYaml) "readOnlyRootFilesystem"
          | set $sidecar "securityContext" }}
        {{- end }}
        {{- list $sidecar | toYaml | nindent 8 }}
        {{- end }}
      containers:
        - name: drover
          image: {{ quote $image }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [run, --config, /etc/drover/node.toml]
          {{- with .Values.backup.secret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          env:
            {{- /* A replacement keeps its position, because $(NAME) can refer only to earlier variables. */}}
            {{- $own := dict }}
            {{- range .Values.env }}{{ $_ := set $own .name . }}{{ end }}
            {{- range concat (include "drover.env" . | fromYamlArray) (.Values.env | default list) }}
            {{- if not (kindIs "bool" (get $own .name)) }}
            {{- list (get $own .name | default .) | toYaml | nindent 12 }}
            {{- $_ := set $own .name true }}
            {{- end }}
            {{- end }}
          ports:
            - {name: gossip-tcp, containerPort: 7946, protocol: TCP}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
            - {name: transport, containerPort: 7947, protocol: TCP}
            - {name: http, containerPort: 8080, protocol: TCP}
          # These checks also make the node forward requests for shutdown_delay, while services remove its endpoint.
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          # /healthz checks only the process. Killing a node that waits for peers, a leader or its disk would remove
          # another voter.
          startupProbe:
            httpGet: {path: /healthz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: {path: /healthz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- include "drover.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/drover}
            - {name: config, mountPath: /etc/drover/node.toml, subPath: node.toml, readOnly: true}
            # Without subPath, so that a change to a Secret reaches the running node.
            - {name: own-tls, mountPath: /etc/drover/tls, readOnly: true}
            - {name: keys, mountPath: /etc/drover/keys, readOnly: true}
            {{- with .Values.volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ include "drover.configMap" . | quote }}}
        - name: tls
          {{- with include "drover.certificates" . | fromYamlArray }}
          projected:
            defaultMode: 0440
            sources:
              - secret: {name: {{ include "drover.tlsSecret" $ | quote }}, items: [{key: ca.pem, path: ca.pem}]}
              {{- range . }}
              - secret:
                  name: {{ . }}-tls
                  optional: true
                  items: [{key: tls.crt, path: {{ . }}.pem}, {key: tls.key, path: {{ . }}-key.pem}]
              {{- end }}
          {{- else }}
          secret: {secretName: {{ include "drover.tlsSecret" . | quote }}, defaultMode: 0440}
          {{- end }}
        - name: own-tls
          emptyDir: {medium: Memory, sizeLimit: 4Mi}
        - name: keys
          secret: {secretName: {{ include "drover.keysSecret" . | quote }}, defaultMode: 0440}
        {{- with .Values.volumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  # These are immutable, so they have no labels.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.class }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
