# The settings of the chart. docs/deploy.md shows how to make the two secrets that it needs.

# The number of nodes. Further pods join by themselves. Before you lower it, run `rejoin cluster leave` for the last pod.
# 0 stops all nodes, and keeps their volumes.
replicas: 3
# How many of the first pods create the cluster. Never change it after the installation.
founders: 3
# Values of the machines' label topology.kubernetes.io/zone. Each zone gets its own pods, RELEASE-ZONE-0 and so on, and
# `replicas` and `founders` count per zone. Never change it after the installation.
zones: []
# Zones that were added after the installation. Their pods join.
addedZones: []
# Zones whose pods a rollout leaves alone. With `guardRollouts`, it updates the others one after another.
pausedZones: []

image:
  # No registry has this image: build it with deploy/release, and push it to yours.
  repository: rejoin
  # By default the chart's appVersion.
  tag: ""
# Any image with sh and cat. It copies the pod's own private keys out of the secret.
initImage: busybox:1.37
imagePullSecrets: []

secrets:
  # POD.crt, POD.key, POD.peer.crt and POD.peer.key of every pod, join-token and metrics-token. Read when a pod starts.
  # By default RELEASE-keys.
  keys: ""
  # client-ca.crt, client-ca.crl, peer-ca.crt, peer-ca.crl and access.toml. Running nodes pick up changes.
  # By default RELEASE-trust.
  trust: ""

storage:
  size: 20Gi
  # By default the cluster's default class.
  className: ""

# Thread pools follow the CPU limit and the memory limit. Without a CPU limit they follow the CPU request, rounded up.
# The cache takes a quarter of the memory limit.
resources:
  requests:
    cpu: "1"
    memory: 2Gi
  # The compiler of plugins runs in the same container, and needs memory while a plugin is uploaded.
  limits:
    memory: 4Gi

# Further variables for the nodes, such as REJOIN_CACHE_BYTES: 256MiB. See docs/configuration.md.
# With REJOIN_METRICS_TLS: true, the metrics token is not sent in plain text, and the probes use HTTPS.
env: {}

# Holds a rollout back while a pod is unavailable, and updates one zone at a time. Installing it takes the right to create
# ValidatingAdmissionPolicies. Without it, list all zones but one in `pausedZones` for each upgrade.
guardRollouts: true

clusterDomain: cluster.local
podAnnotations: {}
nodeSelector: {}
tolerations: []
# Two replicas on one machine fail together. Turn this off only to try the chart on a small cluster.
oneNodePerMachine: true
