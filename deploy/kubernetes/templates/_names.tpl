{{/* The names and labels that several manifests share. The pods, and so the nodes, are called RELEASE-0, RELEASE-1, ... */}}

{{- define "rejoin.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "rejoin.labels" -}}
{{ include "rejoin.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The DNS domain of the pods. */}}
{{- define "rejoin.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}
