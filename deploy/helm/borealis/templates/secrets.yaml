# The pods fill these Secrets. Like the volume claims, they outlive the release.
{{- range list "-join" "-superuser" "-metrics" }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "borealis.metadata" (list $ .) | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
---
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "borealis.metadata" (list . "") | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "borealis.metadata" (list . "") | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ .Release.Name }}-join, {{ .Release.Name }}-superuser, {{ .Release.Name }}-metrics]
    verbs: [get, patch]
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ .Release.Name }}]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods/eviction]
    resourceNames: [{{ .Release.Name }}-0, {{ .Release.Name }}-1, {{ .Release.Name }}-2]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "borealis.metadata" (list . "") | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ .Release.Name }}}
subjects:
  - {kind: ServiceAccount, name: {{ .Release.Name }}, namespace: {{ quote .Release.Namespace }}}
