{{- $port := include "borealis.port" . }}
{{- range $suffix, $target := dict "" "cluster" "-reader" "reader" }}
apiVersion: v1
kind: Service
metadata:
  {{- include "borealis.metadata" (list $ $suffix) | nindent 2 }}
  annotations: {{ toJson $.Values.service.annotations }}
spec:
  type: {{ $.Values.service.type }}
  {{- if ne $.Values.service.type "ClusterIP" }}
  # Otherwise every client would have a node's address, which `allow` admits.
  externalTrafficPolicy: Local
  {{- end }}
  selector: {{- include "borealis.selector" $ | nindent 4 }}
  ports:
    - {name: {{ $target }}, port: {{ $port }}, targetPort: {{ $target }}}
    {{- if not $suffix }}
    {{- range $name, $number := $.Values.service.additionalPorts }}
    - {name: {{ quote $name }}, port: {{ $number }}}
    {{- end }}
    {{- end }}
---
{{- end }}
apiVersion: v1
kind: Service
metadata:
  {{- include "borealis.metadata" (list . "-api") | nindent 2 }}
spec:
  selector: {{- include "borealis.selector" . | nindent 4 }}
  ports:
    - {name: api, port: 5482}
---
# The names of the hosts. They must resolve before a host is ready, or a cluster that was stopped could never form a quorum.
apiVersion: v1
kind: Service
metadata:
  {{- include "borealis.metadata" (list . "-hosts") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "borealis.selector" . | nindent 4 }}
  ports:
    - {name: gateway, port: 5480}
