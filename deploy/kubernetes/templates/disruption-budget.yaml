# With N=3 and quorums of 2, every key stays available while one node is down.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "rejoin.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "rejoin.selector" . | nindent 6 }}
