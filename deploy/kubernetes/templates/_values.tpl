{{/* Helm reads every number of a values file as a float, and would print 2000000 as 2e+06. */}}
{{- define "rejoin.text" -}}
{{- if and (kindIs "float64" .) (eq . (floor .)) }}{{ printf "%.0f" . }}{{ else }}{{ . }}{{ end }}
{{- end }}

{{/* A map whose values Kubernetes takes only as strings. */}}
{{- define "rejoin.texts" -}}
{{- $texts := dict }}
{{- range $name, $value := . }}
{{- $_ := set $texts $name (include "rejoin.text" $value) }}
{{- end }}
{{- toYaml $texts }}
{{- end }}
