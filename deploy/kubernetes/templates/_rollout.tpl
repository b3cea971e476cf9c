{{/*
The zones that this upgrade leaves for the next one, as JSON. Helm applies the rollout guard after the StatefulSets, so the
upgrade that installs its binding is not guarded yet, and updates only one zone.
*/}}
{{- define "rejoin.deferredZones" -}}
{{- $zones := list }}
{{- range include "rejoin.sets" . | fromJsonArray }}
{{- if not (has .zone ($.Values.pausedZones | default list | toStrings)) }}
{{- $zones = append $zones .zone }}
{{- end }}
{{- end }}
{{- $deferred := list }}
{{- if and .Release.IsUpgrade .Values.guardRollouts (gt (len $zones) 1) }}
{{- if not (lookup "admissionregistration.k8s.io/v1" "ValidatingAdmissionPolicyBinding" "" (include "rejoin.guard" .)) }}
{{- $deferred = rest (sortAlpha $zones) }}
{{- end }}
{{- end }}
{{- toJson $deferred }}
{{- end }}
