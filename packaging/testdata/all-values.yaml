# Sets the chart's optional values, except those that need the Prometheus Operator. Kubernetes allows no longer name.
fullnameOverride: a-name-of-fifty-two-characters-which-is-the-limit-52
replicas: 5
image: {repository: example/drover, tag: "1.10", pullPolicy: Always, pullSecrets: [registry]}
storage: {size: 1Ti, class: fast}
tls: {secret: certificates, https: true, image: "example/drover:tls", certManager: {enabled: true, pods: 6}}
tokens: {secret: tokens}
sidecars:
  - name: cart
    image: example/cart
    startupProbe: {exec: {command: [/ready]}}
    volumeMounts: [{name: modules, mountPath: /modules}]
backup: {to: "s3://bucket/drover", every: 30m, keep: 7d, endpoint: "https://s3.example", secret: s3}
monitoring: {dashboard: true, labels: {release: prometheus}}
service: {type: LoadBalancer, annotations: {example.org/internal: "true"}}
onePodPerWorker: false
zoneSpread: required
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms: [{matchExpressions: [{key: disk, operator: Exists}]}]
nodeSelector: {pool: state}
tolerations: [{key: dedicated, operator: Exists, effect: NoExecute, tolerationSeconds: 1000000}]
priorityClassName: high
serviceAccountName: drover
podLabels: {team: shop}
podAnnotations: {example.org/owner: shop}
podSecurityContext: {runAsUser: 1000660000, runAsGroup: null}
terminationGracePeriodSeconds: 1000000
env: [{name: DROVER_POSTGRES_URL, valueFrom: {secretKeyRef: {name: postgres, key: url}}}]
volumes: [{name: modules, configMap: {name: modules}}]
volumeMounts: [{name: modules, mountPath: /modules}]
tagsFromLabels: {region: topology.kubernetes.io/region}
networkPolicy: {enabled: true, clients: [{namespaceSelector: {matchLabels: {team: shop}}}]}
