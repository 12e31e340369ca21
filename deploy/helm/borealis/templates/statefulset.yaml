{{- $name := .Release.Name }}
{{- $hosts := printf "%s-hosts.%s" $name (include "borealis.domain" .) }}
{{- $created := list .Values.create (empty .Values.masterKeySecret) .Values.clusterDomain | toJson | sha256sum }}
{{- $earlier := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "metadata" "annotations" "checksum/create" $created }}
{{- if ne $earlier $created }}
  {{- fail "create, clusterDomain and the use of masterKeySecret cannot be changed; change the cluster with `borealis` in one of its pods" }}
{{- end }}
{{- /* Without access to Kubernetes, as in `helm template`, the first pod refuses instead. */}}
{{- if and (not .Values.backup.url) (lookup "v1" "ConfigMap" .Release.Namespace "kube-root-ca.crt") }}
  {{- fail "set backup.url to s3://BUCKET/PREFIX, or to none" }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "borealis.metadata" (list . "") | nindent 2 }}
  annotations:
    checksum/create: {{ $created }}
spec:
  # A pod's number is its zone in Borealis.
  replicas: 3
  serviceName: {{ $name }}-hosts
  # After an outage, no pod becomes ready without a second one.
  podManagementPolicy: Parallel
  # A rolling update would delete a pod while another one is unready. Instead, each pod evicts itself within the disruption budget.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {{- include "borealis.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "borealis.selector" . | nindent 8 }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      # Unlike a spread constraint, this holds however few zones the nodes have.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: {{ .Values.topologyKey }}
              labelSelector:
                matchLabels: {{- include "borealis.selector" . | nindent 18 }}
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions: [{key: {{ .Values.topologyKey }}, operator: Exists}]
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      priorityClassName: {{ quote .Values.priorityClassName }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      serviceAccountName: {{ $name }}
      terminationGracePeriodSeconds: 180
      enableServiceLinks: false
      containers:
        - name: borealis
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [tini, --, /etc/borealis/scripts/start.sh]
          args:
            - --engine={{ .Values.create.engine }}
            - --port=5433
            - --readers={{ .Values.create.readers }}
            - --allow={{ join "," .Values.allow }}
            {{- if .Values.masterKeySecret }}
            - --key=file:/run/master-key/key
            {{- end }}
            {{- range .Values.create.arguments }}
            - {{ quote . }}
            {{- end }}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: BOREALIS_ADVERTISE, value: "$(POD).{{ $hosts }},{{ include "borealis.names" . }}"}
            - {name: BOREALIS_FIRST_HOST, value: {{ $name }}-0}
            - {name: BOREALIS_JOIN, value: "{{ $name }}-0.{{ $hosts }},{{ $name }}-1.{{ $hosts }},{{ $name }}-2.{{ $hosts }}"}
            - {name: BOREALIS_JOIN_TOKEN_FILE, value: /etc/borealis/join/token}
            - {name: BOREALIS_AFTER_START, value: /etc/borealis/scripts/configure.sh}
            - {name: BOREALIS_BACKUP, value: {{ quote .Values.backup.url }}}
            - {name: BOREALIS_ISOLATION, value: {{ ternary "on" "off" .Values.isolation | quote }}}
            - {name: POD_REVISION, valueFrom: {fieldRef: {fieldPath: "metadata.labels['controller-revision-hash']"}}}
            - {name: CHART_ALLOW, value: {{ join "," .Values.allow | quote }}}
            - {name: CHART_BACKUP, value: {{ toJson .Values.backup | quote }}}
            {{- range .Values.env }}
            - {{ toJson . }}
            {{- end }}
          {{- with .Values.backup.credentialsSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          ports:
            - {name: cluster, containerPort: 5433}
            - {name: reader, containerPort: 5434}
            - {name: gateway, containerPort: 5480}
            - {name: api, containerPort: 5482}
          # The rebuild of a lost volume can take hours, so this probe has no practical limit.
          startupProbe:
            exec: {command: [sh, -c, "test -e /tmp/configured && borealis-ready --started"]}
            periodSeconds: 3
            timeoutSeconds: 300
            failureThreshold: 1000000
          # There is no liveness probe. Borealis restarts its own daemons, and restarting a host that lacks a quorum only prolongs an outage.
          readinessProbe:
            exec: {command: [borealis-ready]}
            periodSeconds: 5
            timeoutSeconds: 30
            failureThreshold: 2
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/borealis}
            - {name: shared-memory, mountPath: /dev/shm}
            - {name: scripts, mountPath: /etc/borealis/scripts}
            - {name: join, mountPath: /etc/borealis/join}
            - {name: account, mountPath: /etc/borealis/account}
            {{- if .Values.masterKeySecret }}
            - {name: master-key, mountPath: /etc/borealis/master-key}
            - {name: master-key-copy, mountPath: /run/master-key}
            {{- end }}
      # Only root reads the Secrets and the account's token.
      volumes:
        - {name: shared-memory, emptyDir: {medium: Memory}}
        - {name: scripts, configMap: {name: {{ $name }}-scripts, defaultMode: 0555}}
        - {name: join, secret: {secretName: {{ $name }}-join, defaultMode: 0400}}
        - name: account
          projected:
            defaultMode: 0400
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
              - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}
        {{- with .Values.masterKeySecret }}
        - {name: master-key, secret: {secretName: {{ quote . }}, defaultMode: 0400}}
        - {name: master-key-copy, emptyDir: {medium: Memory}}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
---
# The write quorum survives the loss of only one zone.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "borealis.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "borealis.selector" . | nindent 6 }}
