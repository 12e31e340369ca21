# One StatefulSet for each zone: see docs/deploy/containers.md.
#
# Updates are OnDelete, because three rolling updates would stop a host in every zone at the same time.
# There is no liveness probe. Borealis restarts its own daemons, and restarting a host that lacks a quorum only prolongs an outage.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: borealis-a
spec:
  replicas: 1
  serviceName: borealis-hosts
  podManagementPolicy: Parallel
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app: borealis, zone: a}
  template:
    metadata:
      labels: {app: borealis, zone: a}
    spec:
      nodeSelector:
        topology.kubernetes.io/zone: zone-a # Edit.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: borealis}
      terminationGracePeriodSeconds: 180
      automountServiceAccountToken: false
      enableServiceLinks: false
      containers:
        - name: borealis
          image: localhost/borealis:0.1.0 # Edit.
          args: ["--allow", "10.244.0.0/16", "--endpoint-name", "borealis", "--readers", "2"] # Edit: the clients' network.
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: BOREALIS_ADVERTISE, value: "$(POD).borealis-hosts"}
            - {name: BOREALIS_ZONE, value: a}
            - {name: BOREALIS_FIRST_HOST, value: borealis-a-0}
            - {name: BOREALIS_JOIN, value: borealis}
            - name: BOREALIS_JOIN_TOKEN
              valueFrom:
                secretKeyRef: {name: borealis-join, key: token, optional: true}
          readinessProbe:
            tcpSocket: {port: 5433}
            periodSeconds: 2
          resources:
            requests: {cpu: "2", memory: 8Gi}
            limits: {memory: 8Gi}
          volumeMounts:
            - {name: data, mountPath: /var/lib/borealis}
            - {name: shared-memory, mountPath: /dev/shm}
      volumes:
        - {name: shared-memory, emptyDir: {medium: Memory}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: borealis-b
spec:
  replicas: 1
  serviceName: borealis-hosts
  podManagementPolicy: Parallel
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app: borealis, zone: b}
  template:
    metadata:
      labels: {app: borealis, zone: b}
    spec:
      nodeSelector:
        topology.kubernetes.io/zone: zone-b # Edit.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: borealis}
      terminationGracePeriodSeconds: 180
      automountServiceAccountToken: false
      enableServiceLinks: false
      containers:
        - name: borealis
          image: localhost/borealis:0.1.0 # Edit.
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: BOREALIS_ADVERTISE, value: "$(POD).borealis-hosts"}
            - {name: BOREALIS_ZONE, value: b}
            - {name: BOREALIS_FIRST_HOST, value: borealis-a-0}
            - {name: BOREALIS_JOIN, value: borealis}
            - name: BOREALIS_JOIN_TOKEN
              valueFrom:
                secretKeyRef: {name: borealis-join, key: token}
          readinessProbe:
            tcpSocket: {port: 5433}
            periodSeconds: 2
          resources:
            requests: {cpu: "2", memory: 8Gi}
            limits: {memory: 8Gi}
          volumeMounts:
            - {name: data, mountPath: /var/lib/borealis}
            - {name: shared-memory, mountPath: /dev/shm}
      volumes:
        - {name: shared-memory, emptyDir: {medium: Memory}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: borealis-c
spec:
  replicas: 1
  serviceName: borealis-hosts
  podManagementPolicy: Parallel
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app: borealis, zone: c}
  template:
    metadata:
      labels: {app: borealis, zone: c}
    spec:
      nodeSelector:
        topology.kubernetes.io/zone: zone-c # Edit.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: borealis}
      terminationGracePeriodSeconds: 180
      automountServiceAccountToken: false
      enableServiceLinks: false
      containers:
        - name: borealis
          image: localhost/borealis:0.1.0 # Edit.
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: BOREALIS_ADVERTISE, value: "$(POD).borealis-hosts"}
            - {name: BOREALIS_ZONE, value: c}
            - {name: BOREALIS_FIRST_HOST, value: borealis-a-0}
            - {name: BOREALIS_JOIN, value: borealis}
            - name: BOREALIS_JOIN_TOKEN
              valueFrom:
                secretKeyRef: {name: borealis-join, key: token}
          readinessProbe:
            tcpSocket: {port: 5433}
            periodSeconds: 2
          resources:
            requests: {cpu: "2", memory: 8Gi}
            limits: {memory: 8Gi}
          volumeMounts:
            - {name: data, mountPath: /var/lib/borealis}
            - {name: shared-memory, mountPath: /dev/shm}
      volumes:
        - {name: shared-memory, emptyDir: {medium: Memory}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
