apiVersion: v2
name: drover
description: A Drover cluster for sharded stateful services
type: application
version: 0.11.0
appVersion: 0.11.0
# For sidecar containers.
kubeVersion: ">=1.30.0-0"
home: https://github.com/droverhq/drover
