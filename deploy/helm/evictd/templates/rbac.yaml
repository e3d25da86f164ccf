apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "evictd.metadata" . | nindent 2 }}
  namespace: {{ .Release.Namespace | quote }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  {{- include "evictd.metadata" . | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [pods], verbs: [get, list, watch]}
  {{- if include "evictd.acts" . }}
  - {apiGroups: [""], resources: [pods/eviction], verbs: [create]}
  - {apiGroups: [lifecycle.k8s.io], resources: [evictionrequests], verbs: [create, list, watch, patch, delete]}
  - {apiGroups: [lifecycle.k8s.io], resources: [evictions], verbs: [list, watch]}
  {{- if .Values.nativeResponders }}
  - {apiGroups: [lifecycle.k8s.io], resources: [evictions/status], verbs: [patch]}
  {{- end }}
  {{- end }}
  {{- if .Values.allowExec }}
  - {apiGroups: [""], resources: [pods/exec], verbs: [get, create]}
  {{- end }}
  {{- if .Values.kubelet.url }}
  - {apiGroups: [""], resources: [nodes/stats, nodes/configz], verbs: [get]}
  {{- else }}
  - {apiGroups: [""], resources: [nodes/proxy], verbs: [get]}
  {{- end }}
  - {apiGroups: [""], resources: [nodes], verbs: [get{{ if .Values.taint }}, patch{{ end }}]}
  - {apiGroups: [""], resources: [events], verbs: [create]}
  - {apiGroups: [evictd.io], resources: [evictionrequests], verbs: [list, watch]}
  - {apiGroups: [evictd.io], resources: [evictions], verbs: [list, watch, create, update, delete]}
  - {apiGroups: [evictd.io], resources: [evictionrequests/status, evictions/status], verbs: [update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  {{- include "evictd.metadata" . | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ .Release.Name | quote }}
subjects:
  - kind: ServiceAccount
    name: {{ .Release.Name | quote }}
    namespace: {{ .Release.Namespace | quote }}
