{{- if .Values.guardRollouts }}
{{- $name := printf "%s.%s.rollout-guard" .Release.Name .Release.Namespace }}
# With `Parallel`, a rollout deletes the highest outdated pod without looking at the lower ones, and a deletion ignores the
# disruption budget. This policy refuses that deletion while another pod is unavailable; the controller retries it later.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "rejoin.labels" . | nindent 4 }}
  # Once its last binding for a kind is gone, an API server never refreshes parameters of that kind again, so a later
  # installation would be unguarded: https://github.com/kubernetes/kubernetes/issues/130887
  annotations: { helm.sh/resource-policy: keep }
spec:
  failurePolicy: Fail
  paramKind: { apiVersion: apps/v1, kind: StatefulSet }
  matchConstraints:
    resourceRules:
      - { apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [DELETE] }
    namespaceSelector:
      matchLabels: { kubernetes.io/metadata.name: {{ .Release.Namespace | quote }} }
    objectSelector:
      matchLabels: {{- include "rejoin.selector" . | nindent 8 }}
  matchConditions:
    - name: by-the-controller
      expression: >-
        request.userInfo.username in ['system:serviceaccount:kube-system:statefulset-controller', 'system:kube-controller-manager']
  variables:
    - name: isGuarded
      expression: >-
        params.metadata.?annotations[?'rejoin/guard-rollouts'].orValue('') == 'true' && !has(params.metadata.deletionTimestamp)
    - name: isServing
      expression: oldObject.status.?conditions.orValue([]).exists(c, c.type == 'Ready' && c.status == 'True')
    - name: isScaledAway
      expression: int(oldObject.metadata.name.substring(size(params.metadata.name) + 1)) >= params.spec.replicas
    - name: allAreAvailable
      expression: >-
        params.status.replicas == params.spec.replicas && params.status.?availableReplicas.orValue(0) == params.spec.replicas
  validations:
    - expression: "!variables.isGuarded || !variables.isServing || variables.isScaledAway || variables.allAreAvailable"
      message: the rollout waits until all pods are available; delete a pod that cannot recover without the update
{{- range include "rejoin.sets" . | fromJsonArray }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ .name }}.{{ $.Release.Namespace }}.rollout-guard
  labels: {{- include "rejoin.labels" $ | nindent 4 }}
  annotations: { helm.sh/resource-policy: keep }
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
  {{- with .zone }}
  matchResources:
    objectSelector:
      matchLabels: { rejoin/zone: {{ quote . }} }
  {{- end }}
  paramRef:
    name: {{ .name }}
    namespace: {{ $.Release.Namespace | quote }}
    parameterNotFoundAction: Allow
{{- end }}
{{- end }}
