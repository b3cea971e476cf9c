{{- $replicas := int .Values.replicas }}
{{- if or (lt (int .Values.founders) 1) (and (ne $replicas 0) (lt $replicas (int .Values.founders))) }}
{{- fail "`founders` must be at least 1, and `replicas` at least `founders`, or 0 to stop all nodes" }}
{{- end }}
{{- $env := .Values.env | default dict }}
{{- $metricsTls := has (get $env "REJOIN_METRICS_TLS" | toString | lower) (list "true" "1" "on" "yes") }}
{{- $scheme := ternary "HTTPS" "HTTP" $metricsTls }}
{{- $resources := .Values.resources | default dict }}
{{- $domain := include "rejoin.domain" . }}
{{- $seeds := list }}
{{- $members := list }}
{{- $sets := include "rejoin.sets" . | fromJsonArray }}
{{- range $set := $sets }}
{{- range until (ternary (int $.Values.founders) 0 $set.founds) }}
{{- $node := printf "%s-%d" $set.name . }}
{{- $peer := printf "%s.%s:7101" $node $domain }}
{{- $seeds = append $seeds $peer }}
{{- $members = append $members (printf "%s=%s@%s" $node $peer $set.zone | trimSuffix "@") }}
{{- end }}
{{- end }}
{{- $paused := concat (.Values.pausedZones | default list | toStrings) (include "rejoin.deferredZones" . | fromJsonArray) }}
{{- $setsByName := dict }}
{{- range $sets }}
{{- $_ := set $setsByName .name . }}
{{- end }}
{{- /* A map is visited in the order of its keys, on which rollout-guard.yaml relies. */}}
{{- range $set := $setsByName }}
{{- with $ }}
{{- $inZone := ternary (dict) (dict "topology.kubernetes.io/zone" $set.zone) (empty $set.zone) }}
---
# The nodes. The first pods create the cluster; later ones join it with the join token.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $set.name }}
  labels: {{- include "rejoin.labels" . | nindent 4 }}
  # The policy of rollout-guard.yaml outlives the setting, so it is switched here.
  annotations: { rejoin/guard-rollouts: {{ ternary "true" "false" (not (empty .Values.guardRollouts)) | quote }} }
spec:
  serviceName: {{ .Release.Name }}-nodes
  replicas: {{ $replicas }}
  # No node is ready alone, so they start together. rollout-guard.yaml paces the updates.
  podManagementPolicy: Parallel
  # Time for the other nodes to hand their hints to a restarted pod before the next one stops.
  minReadySeconds: 20
  {{- if has $set.zone $paused }}
  updateStrategy: { type: RollingUpdate, rollingUpdate: { partition: {{ $replicas }} } }
  {{- end }}
  selector:
    matchLabels: {{- include "rejoin.selector" . | nindent 6 }}
      {{- with $set.zone }}
      rejoin/zone: {{ quote . }}
      {{- end }}
  template:
    metadata:
      labels: {{- include "rejoin.labels" . | nindent 8 }}
        {{- with $set.zone }}
        rejoin/zone: {{ quote . }}
        {{- end }}
      annotations: {{- include "rejoin.texts" .Values.podAnnotations | nindent 8 }}
    spec:
      automountServiceAccountToken: false
      # They would be variables that begin with REJOIN_.
      enableServiceLinks: false
      # The preStop hook, 12 s for open requests, and 30 s for the last sync.
      terminationGracePeriodSeconds: 60
      imagePullSecrets: {{- toYaml .Values.imagePullSecrets | nindent 8 }}
      nodeSelector: {{- include "rejoin.texts" (merge $inZone (.Values.nodeSelector | default dict)) | nindent 8 }}
      tolerations: {{- toYaml .Values.tolerations | nindent 8 }}
      {{- if .Values.oneNodePerMachine }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "rejoin.selector" . | nindent 18 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      initContainers:
        # Files of a secret belong to root and are read through their group, and a node refuses such private keys. With
        # copies, the node also never sees the keys of the other pods.
        - name: prepare
          image: {{ .Values.initImage }}
          command:
            - sh
            - -euc
            - |
              umask 077
              cd /run/rejoin
              for ending in crt key peer.crt peer.key; do
                cat "/keys/$POD.$ending" >"node.$ending"
              done
              cat /keys/join-token >join-token
              cat /keys/metrics-token >metrics-token
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
          volumeMounts:
            - { name: keys, mountPath: /keys, readOnly: true }
            - { name: own, mountPath: /run/rejoin }
          resources:
            requests: { cpu: 10m, memory: 16Mi }
            limits: { memory: 64Mi }
          securityContext: &confined
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
      containers:
        - name: rejoin
          image: {{ .Values.image.repository }}:{{ include "rejoin.text" (.Values.image.tag | default .Chart.AppVersion) }}
          args: [serve]
          env:
            - { name: REJOIN_NODE, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: REJOIN_CLUSTER, value: {{ .Release.Name | quote }} }
            {{- with $set.zone }}
            - { name: REJOIN_ZONE, value: {{ quote . }} }
            {{- end }}
            # A node that is not among the members joins through the seeds.
            - { name: REJOIN_MEMBERS, value: {{ join "," $members | quote }} }
            - { name: REJOIN_SEEDS, value: {{ join "," $seeds | quote }} }
            - { name: REJOIN_CLIENT, value: "0.0.0.0:7001" }
            - { name: REJOIN_PEER, value: "0.0.0.0:7101" }
            - { name: REJOIN_METRICS, value: "0.0.0.0:9464" }
            - { name: REJOIN_ADVERTISE_CLIENT, value: "$(REJOIN_NODE).{{ $domain }}:7001" }
            - { name: REJOIN_ADVERTISE_PEER, value: "$(REJOIN_NODE).{{ $domain }}:7101" }
            - { name: REJOIN_LOG_FORMAT, value: json }
            - { name: REJOIN_JOIN_TOKEN_FILE, value: /run/rejoin/join-token }
            - { name: REJOIN_METRICS_TOKEN_FILE, value: /run/rejoin/metrics-token }
            - { name: REJOIN_TLS_CERTIFICATE, value: /run/rejoin/node.crt }
            - { name: REJOIN_TLS_KEY, value: /run/rejoin/node.key }
            - { name: REJOIN_TLS_PEER_CERTIFICATE, value: /run/rejoin/node.peer.crt }
            - { name: REJOIN_TLS_PEER_KEY, value: /run/rejoin/node.peer.key }
            - { name: REJOIN_TLS_CLIENT_CA, value: /etc/rejoin/client-ca.crt }
            - { name: REJOIN_TLS_CLIENT_CRL, value: /etc/rejoin/client-ca.crl }
            - { name: REJOIN_TLS_PEER_CA, value: /etc/rejoin/peer-ca.crt }
            - { name: REJOIN_TLS_PEER_CRL, value: /etc/rejoin/peer-ca.crl }
            - { name: REJOIN_ACCESS_FILE, value: /etc/rejoin/access.toml }
            {{- if and ($resources.requests).cpu (not ($resources.limits).cpu) }}
            # A node sees its CPU limit, but not its request: it would size its pools by the cores of the machine.
            {{- range list "REJOIN_SHARDS" "REJOIN_GUEST_THREADS" "TOKIO_WORKER_THREADS" }}
            {{- if not (hasKey $env .) }}
            - { name: {{ . }}, valueFrom: { resourceFieldRef: { resource: requests.cpu, divisor: "1" } } }
            {{- end }}
            {{- end }}
            {{- end }}
            {{- if and ($resources.limits).memory (not (hasKey $env "REJOIN_CACHE_BYTES")) }}
            # Without a limit, it would follow the memory of the machine.
            - { name: REJOIN_CACHE_BYTES, value: auto }
            {{- end }}
            {{- if not (hasKey $env "REJOIN_START_STALL_TIMEOUT") }}
            - { name: REJOIN_START_STALL_TIMEOUT, value: 15m }
            {{- end }}
            {{- range $name, $value := $env }}
            {{- if not (kindIs "invalid" $value) }}
            - { name: {{ $name }}, value: {{ include "rejoin.text" $value | quote }} }
            {{- end }}
            {{- end }}
          ports:
            - { name: client, containerPort: 7001 }
            - { name: peer, containerPort: 7101 }
            - { name: metrics, containerPort: 9464 }
          # A week, because a probe's limit cannot follow progress. The node itself ends a start that has stalled.
          startupProbe:
            httpGet: { path: /startupz, port: metrics, scheme: {{ $scheme }} }
            periodSeconds: 2
            failureThreshold: 302400
          livenessProbe:
            httpGet: { path: /livez, port: metrics, scheme: {{ $scheme }} }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Disks fill together, and clients must still reach a node to delete.
          readinessProbe:
            httpGet: { path: "/readyz?allow=read-only", port: metrics, scheme: {{ $scheme }} }
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            # The service stops sending new connections meanwhile. SIGTERM then drains the open requests.
            preStop: { sleep: { seconds: 5 } }
          volumeMounts:
            - { name: data, mountPath: /var/lib/rejoin }
            - { name: own, mountPath: /run/rejoin, readOnly: true }
            - { name: trust, mountPath: /etc/rejoin, readOnly: true }
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: *confined
      volumes:
        - name: own
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
        - name: keys
          secret: { secretName: {{ .Values.secrets.keys | default (printf "%s-keys" .Release.Name) }}, defaultMode: 0440 }
        - name: trust
          secret: { secretName: {{ .Values.secrets.trust | default (printf "%s-trust" .Release.Name) }}, defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: { storage: {{ include "rejoin.text" .Values.storage.size | quote }} }
{{- end }}
{{- end }}
