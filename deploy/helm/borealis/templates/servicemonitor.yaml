{{- if .Values.serviceMonitor.enabled }}
{{- $host := printf "%s-api.%s" .Release.Name (include "borealis.domain" .) }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "borealis.metadata" (list . "") | nindent 2 }}
    {{- with .Values.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "borealis.selector" . | nindent 6 }}
  endpoints:
    - port: api
      scheme: https
      interval: {{ .Values.serviceMonitor.interval }}
      tlsConfig:
        ca:
          secret: {name: {{ .Release.Name }}-metrics, key: ca.crt}
      basicAuth:
        username: {name: {{ .Release.Name }}-metrics, key: username}
        password: {name: {{ .Release.Name }}-metrics, key: password}
      # Each host serves the metrics of all hosts. With equal labels, the three targets become one.
      relabelings:
        - {action: replace, targetLabel: __address__, replacement: "{{ $host }}:5482"}
        - {action: replace, targetLabel: job, replacement: borealis}
        - {action: labeldrop, regex: pod|container|node}
{{- end }}
