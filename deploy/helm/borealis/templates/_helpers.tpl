{{- define "borealis.selector" -}}
app.kubernetes.io/name: borealis
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The metadata of the resource whose name has this suffix. The argument is a list of the context and the suffix. */}}
{{- define "borealis.metadata" -}}
{{- $ := index . 0 -}}
name: {{ print $.Release.Name (index . 1) | quote }}
namespace: {{ $.Release.Namespace | quote }}
labels:
  {{- include "borealis.selector" $ | nindent 2 }}
  app.kubernetes.io/version: {{ $.Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ $.Release.Service }}
{{- end }}

{{- define "borealis.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "borealis.port" -}}
{{ eq .Values.create.engine "postgresql" | ternary 5432 3306 }}
{{- end }}

{{/* The names of the Services, in each form that a pod can resolve, and the user's own. */}}
{{- define "borealis.names" -}}
{{- $names := .Values.service.additionalNames -}}
{{- range $suffix := list "" "-reader" "-api" -}}
  {{- range $domain := list "" (print "." $.Release.Namespace) (print "." $.Release.Namespace ".svc") (print "." (include "borealis.domain" $)) -}}
    {{- $names = append $names (print $.Release.Name $suffix $domain) -}}
  {{- end -}}
{{- end -}}
{{ join "," $names }}
{{- end }}
