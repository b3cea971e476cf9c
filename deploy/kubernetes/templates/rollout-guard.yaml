{{- if .Values.guardRollouts }}
{{- $name := include "rejoin.guard" . }}
# With `Parallel`, a rollout deletes the highest outdated pod without looking at the lower ones, and a deletion ignores the
# disruption budget. This policy refuses that deletion while another pod is unavailable; the controller retries it later.
#
# Each zone has a StatefulSet, and Kubernetes rolls them out independently. So the policy is evaluated against every StatefulSet
# of the release, and makes them take turns in the order of their names. Helm updates them in that order too: once the policy
# sees the update of one, it has seen those of the earlier ones.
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
    - name: owner
      expression: oldObject.metadata.ownerReferences[0].name
    - name: isScaledAway
      expression: int(oldObject.metadata.name.substring(size(variables.owner) + 1)) >= params.spec.replicas
    - name: allAreAvailable
      expression: >-
        params.status.replicas == params.spec.replicas && params.status.?availableReplicas.orValue(0) == params.spec.replicas
    - name: isStatusCurrent
      expression: params.status.?observedGeneration.orValue(0) == params.metadata.generation
    # A paused zone has nothing to update.
    - name: hasPodsToUpdate
      expression: >-
        params.spec.replicas >
        params.status.?updatedReplicas.orValue(0) + params.spec.updateStrategy.?rollingUpdate.?partition.orValue(0)
    - name: isOwnersTurn
      expression: >-
        params.metadata.name > variables.owner ||
        (variables.isStatusCurrent &&
        (params.metadata.name == variables.owner ? variables.hasPodsToUpdate : !variables.hasPodsToUpdate))
  validations:
    - expression: "!variables.isGuarded || !variables.isServing || variables.isScaledAway || variables.allAreAvailable"
      message: the rollout waits until all pods are available; delete a pod that cannot recover without the update
    - expression: "!variables.isGuarded || !variables.isServing || variables.isScaledAway || variables.isOwnersTurn"
      message: the rollout waits for its turn; zones are updated one at a time, in alphabetical order
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "rejoin.labels" . | nindent 4 }}
  annotations: { helm.sh/resource-policy: keep }
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
  paramRef:
    selector:
      matchLabels: {{- include "rejoin.selector" . | nindent 8 }}
    namespace: {{ .Release.Namespace | quote }}
    parameterNotFoundAction: Allow
{{- end }}
