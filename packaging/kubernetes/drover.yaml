# Three Drover nodes that discover each other through a headless service. First create the secrets drover-keys and
# drover-tls and the config map drover, as described in docs/operations/install.md.
apiVersion: v1
kind: Service
metadata:
  name: drover
  labels: {app: drover}
spec:
  # The name also resolves to pods that are not ready, because nodes must find each other to become ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: drover}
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
  labels: {app: drover}
spec:
  selector: {app: drover}
  ports:
    - {name: http, port: 8080, protocol: TCP, targetPort: http}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: drover
  labels: {app: drover}
spec:
  # Evict one pod at a time to keep a quorum.
  maxUnavailable: 1
  selector:
    matchLabels: {app: drover}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: drover
  labels: {app: drover}
spec:
  serviceName: drover
  replicas: 3
  # Start all pods together: none is ready until bootstrap completes.
  podManagementPolicy: Parallel
  # With Parallel, Kubernetes' rolling update deletes a ready pod while another is down, which loses the quorum. After a
  # change to the template, run roll.sh. The null lets `kubectl apply` convert a StatefulSet that has rolling updates.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  selector:
    matchLabels: {app: drover}
  template:
    metadata:
      labels: {app: drover}
    spec:
      # Covers preStop (5 s), shutdown_timeout (30 s) and 5 s to exit.
      terminationGracePeriodSeconds: 60
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        # Otherwise every start makes the volume's files group-writable, and the node rejects its cache of compiled
        # strategies.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: drover}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {app: drover}
      containers:
        - name: drover
          image: drover:latest
          args: [run, --config, /etc/drover/node.toml]
          env:
            - name: DROVER_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # Kubernetes 1.35 and later copy this label from the worker. Without it, the node has no zone.
            - name: DROVER_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: DROVER_GOSSIP_ADVERTISE, value: $(POD_IP)}
            - {name: DROVER_TRANSPORT_ADVERTISE, value: $(POD_IP)}
            - {name: DROVER_HTTP_ADVERTISE, value: $(POD_IP)}
            - {name: DROVER_GOSSIP_JOIN, value: "drover:7946"}
            # The initial number of replicas. A DNS name does not tell bootstrap how many nodes to expect.
            - {name: DROVER_RAFT_BOOTSTRAP_EXPECT, value: "3"}
            - {name: DROVER_TLS_CERT, value: /etc/drover/tls/$(DROVER_NAME).pem}
            - {name: DROVER_TLS_KEY, value: /etc/drover/tls/$(DROVER_NAME)-key.pem}
            # The file takes the place of the keys in node.toml.
            - {name: DROVER_GOSSIP_KEYS, value: "[]"}
            - {name: DROVER_GOSSIP_KEYS_FILE, value: /etc/drover/keys/gossip}
            - {name: DROVER_HTTP_ADDRESS, value: "0.0.0.0:8080"}
            - {name: DROVER_HTTP_TOKENS_ADMIN_FILE, value: /etc/drover/keys/admin}
            # For applications, and for Prometheus.
            - {name: DROVER_HTTP_TOKENS_CLIENT_FILE, value: /etc/drover/keys/client}
            - {name: DROVER_HTTP_TOKENS_READ_FILE, value: /etc/drover/keys/read}
            # For commands in the pod: kubectl exec drover-0 -- drover cluster members
            - {name: DROVER_TOKEN_FILE, value: /etc/drover/keys/admin}
          ports:
            - {name: gossip-tcp, containerPort: 7946, protocol: TCP}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
            - {name: transport, containerPort: 7947, protocol: TCP}
            - {name: http, containerPort: 8080, protocol: TCP}
          # With HTTPS, add `scheme: HTTPS` to all three probes.
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          # /healthz checks only the process. Killing a node that waits for peers, a leader or its disk would remove
          # another voter.
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          lifecycle:
            # Gives services time to remove the endpoint before the port closes.
            preStop: {sleep: {seconds: 5}}
          # Go's memory limit is derived from limits.memory, so GOMEMLIMIT is not needed.
          resources:
            requests: {cpu: 500m, memory: 512Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/drover}
            - {name: config, mountPath: /etc/drover/node.toml, subPath: node.toml, readOnly: true}
            # Without subPath, so that a change to a secret reaches the running node.
            - {name: tls, mountPath: /etc/drover/tls, readOnly: true}
            - {name: keys, mountPath: /etc/drover/keys, readOnly: true}
      volumes:
        - name: config
          configMap: {name: drover}
        - name: tls
          secret: {secretName: drover-tls, defaultMode: 0440}
        - name: keys
          secret: {secretName: drover-keys, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
