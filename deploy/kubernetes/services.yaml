# The address for clients, and for hosts that join.
apiVersion: v1
kind: Service
metadata:
  name: borealis
spec:
  selector: {app: borealis}
  ports:
    - {name: cluster, port: 5433}
    - {name: reader, port: 5434}
    - {name: gateway, port: 5480}
---
# The names of the hosts. They must resolve before a host is ready, or a cluster that was stopped could never form a quorum.
apiVersion: v1
kind: Service
metadata:
  name: borealis-hosts
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: borealis}
  ports:
    - {name: gateway, port: 5480}
---
# One budget covers all zones, because the write quorum survives the loss of only one.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: borealis
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: borealis}
