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

{{/* The name of the rollout guard's policy, and of its binding. */}}
{{- define "rejoin.guard" -}}
{{ .Release.Name }}.{{ .Release.Namespace }}.rollout-guard
{{- end }}

{{/* One entry for each StatefulSet, as JSON: its name, its zone if there are zones, and whether it has founders. */}}
{{- define "rejoin.sets" -}}
{{- $founding := .Values.zones | default list | toStrings }}
{{- $zones := concat $founding (.Values.addedZones | default list | toStrings) }}
{{- if or (ne (len $zones) (len (uniq $zones))) (and $zones (not $founding)) }}
{{- fail "`addedZones` needs `zones`, and no zone may be listed twice" }}
{{- end }}
{{- $sets := list }}
{{- range $zones }}
{{- if not (regexMatch "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$" (lower .)) }}
{{- fail (printf "the zone %q cannot be part of a pod's name; use letters, digits and `-`" .) }}
{{- end }}
{{- $sets = append $sets (dict "name" (printf "%s-%s" $.Release.Name (lower .)) "zone" . "founds" (has . $founding)) }}
{{- end }}
{{- $sets = $sets | default (list (dict "name" .Release.Name "zone" "" "founds" true)) }}
{{- range $sets }}
{{- /* Each pod has a label of at most 63 characters with this name and a hash of 10. */}}
{{- if gt (len .name) 52 }}
{{- fail (printf "Kubernetes makes no pods for a StatefulSet whose name has more than 52 characters, as %q does; use a shorter release name" .name) }}
{{- end }}
{{- end }}
{{- toJson $sets }}
{{- end }}
