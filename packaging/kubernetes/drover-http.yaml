# Generated from packaging/helm/drover by "make manifests".
# Three Drover nodes. First create the Secrets drover-keys and drover-tls and the ConfigMap drover, as described in
# docs/operations/kubernetes.md.
# The API serves plain HTTP, so the network must protect its tokens.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "drover"
  labels:
    app: "drover"
    app.kubernetes.io/name: drover
    app.kubernetes.io/instance: "drover"
spec:
  # Evict one pod at a time to keep a quorum.
  maxUnavailable: 1
  selector:
    matchLabels: {app: "drover"}
---
apiVersion: v1
kind: Service
metadata:
  name: "drover"
  labels:
    app: "drover"
    app.kubernetes.io/name: drover
    app.kubernetes.io/instance: "drover"
spec:
  # The name also resolves to pods that are not ready, because nodes must find each other to become ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: "drover"}
  ports:
    - {name: gossip-tcp, port: 7946, protocol: TCP}
    - {name: gossip-udp, port: 7946, protocol: UDP}
    - {name: transport, port: 7947, protocol: TCP}
---
# For clients. It routes only to ready nodes.
apiVersion: v1
kind: Service
metadata:
  name: drover-http
  labels:
    app: "drover"
    app.kubernetes.io/name: drover
    app.kubernetes.io/instance: "drover"
spec:
  type: ClusterIP
  selector: {app: "drover"}
  ports:
    - {name: http, port: 8080, protocol: TCP, targetPort: http}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: "drover"
  labels:
    app: "drover"
    app.kubernetes.io/name: drover
    app.kubernetes.io/instance: "drover"
spec:
  serviceName: "drover"
  replicas: 3
  # Start all pods together: none is ready until bootstrap completes.
  podManagementPolicy: Parallel
  # With Parallel, Kubernetes' rolling update deletes a ready pod while another is down, which loses the quorum. After a
  # change to the template, run roll.sh. The null lets `kubectl apply` convert a StatefulSet that has rolling updates.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  selector:
    matchLabels: {app: "drover"}
  template:
    metadata:
      labels:
        app: "drover"
        app.kubernetes.io/name: drover
        app.kubernetes.io/instance: "drover"
      annotations:
        kubectl.kubernetes.io/default-container: drover
    spec:
      # Covers shutdown_timeout, 5 s to exit, and the sidecars.
      terminationGracePeriodSeconds: 60
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: "drover"}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {app: "drover"}
      initContainers:
        # A StatefulSet cannot name a Secret for each pod, and a subPath mount is never updated. So only this container
        # mounts the keys of all pods. It keeps a copy of this pod's files for the node.
        - name: tls
          image: "drover:v0.11.0"
          imagePullPolicy: IfNotPresent
          restartPolicy: Always
          args: [tls, copy, --from, /etc/drover/all-tls, --to, /etc/drover/tls, --watch]
          env:
            - name: DROVER_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
          # Holds the node back until its files are there. With a startupProbe instead, a restarted kubelet of 1.35.0 to
          # 1.35.3 would never restart a node that exits.
          lifecycle:
            postStart:
              exec:
                command: [/usr/bin/drover, tls, copy, --from, /etc/drover/all-tls, --to, /etc/drover/tls]
          resources:
            limits:
              memory: 128Mi
            requests:
              cpu: 10m
              memory: 32Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tls, mountPath: /etc/drover/all-tls, readOnly: true}
            - {name: own-tls, mountPath: /etc/drover/tls}
      containers:
        - name: drover
          image: "drover:v0.11.0"
          imagePullPolicy: IfNotPresent
          args: [run, --config, /etc/drover/node.toml]
          env:
            - name: DROVER_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: DROVER_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: DROVER_GOSSIP_ADVERTISE
              value: $(POD_IP)
            - name: DROVER_TRANSPORT_ADVERTISE
              value: $(POD_IP)
            - name: DROVER_GOSSIP_JOIN
              value: drover:7946
            - name: DROVER_RAFT_BOOTSTRAP_EXPECT
              value: "3"
            - name: DROVER_TLS_CERT
              value: /etc/drover/tls/$(DROVER_NAME).pem
            - name: DROVER_TLS_KEY
              value: /etc/drover/tls/$(DROVER_NAME)-key.pem
            - name: DROVER_GOSSIP_KEYS
              value: '[]'
            - name: DROVER_GOSSIP_KEYS_FILE
              value: /etc/drover/keys/gossip
            - name: DROVER_HTTP_ADDRESS
              value: 0.0.0.0:8080
            - name: DROVER_HTTP_TOKENS_ADMIN_FILE
              value: /etc/drover/keys/admin
            - name: DROVER_HTTP_TOKENS_CLIENT_FILE
              value: /etc/drover/keys/client
            - name: DROVER_HTTP_TOKENS_READ_FILE
              value: /etc/drover/keys/read
            - name: DROVER_TOKEN_FILE
              value: /etc/drover/keys/admin
            - name: DROVER_HTTP_ADVERTISE
              value: $(POD_IP)
            - name: DROVER_HTTP_ALLOW_UNENCRYPTED
              value: "true"
          ports:
            - {name: gossip-tcp, containerPort: 7946, protocol: TCP}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
            - {name: transport, containerPort: 7947, protocol: TCP}
            - {name: http, containerPort: 8080, protocol: TCP}
          # These checks also make the node forward requests for shutdown_delay, while services remove its endpoint.
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: HTTP}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          # /healthz checks only the process. Killing a node that waits for peers, a leader or its disk would remove
          # another voter.
          startupProbe:
            httpGet: {path: /healthz, port: http, scheme: HTTP}
            periodSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: {path: /healthz, port: http, scheme: HTTP}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 500m
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/drover}
            - {name: config, mountPath: /etc/drover/node.toml, subPath: node.toml, readOnly: true}
            # Without subPath, so that a change to a Secret reaches the running node.
            - {name: own-tls, mountPath: /etc/drover/tls, readOnly: true}
            - {name: keys, mountPath: /etc/drover/keys, readOnly: true}
      volumes:
        - name: config
          configMap: {name: "drover"}
        - name: tls
          secret: {secretName: "drover-tls", defaultMode: 0440}
        - name: own-tls
          emptyDir: {medium: Memory, sizeLimit: 4Mi}
        - name: keys
          secret: {secretName: "drover-keys", defaultMode: 0440}
  # These are immutable, so they have no labels.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
