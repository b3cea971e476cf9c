# The first address of clients: any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "rejoin.labels" . | nindent 4 }}
spec:
  selector: {{- include "rejoin.selector" . | nindent 4 }}
  ports:
    - { name: client, port: 7001, targetPort: client }
---
# A DNS name for each pod. Nodes must find each other before they can become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {{- include "rejoin.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "rejoin.selector" . | nindent 4 }}
  ports:
    - { name: client, port: 7001, targetPort: client }
    - { name: peer, port: 7101, targetPort: peer }
    - { name: metrics, port: 9464, targetPort: metrics }
