{{- /*
Helm revokes evictd's permissions before its pods have stopped, and a crashed pod removes nothing.
This Job therefore removes the taint after an uninstall, or an upgrade that turns `taint` off.
*/}}
{{- $event := ternary "post-delete" "" (not (empty .Values.taint)) }}
{{- if and .Release.IsUpgrade (not .Values.taint) }}
{{- range (lookup "rbac.authorization.k8s.io/v1" "ClusterRole" "" .Release.Name).rules }}
{{- if and (has "nodes" .resources) (has "patch" .verbs) }}{{ $event = "post-upgrade" }}{{ end }}
{{- end }}
{{- end }}
{{- if $event }}
{{- $name := printf "%s-untaint" .Release.Name }}
{{- $hook := dict "helm.sh/hook" $event "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ quote $name }}
  namespace: {{ .Release.Namespace | quote }}
  annotations: {{ toJson $hook }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ quote $name }}
  annotations: {{ toJson $hook }}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get, list, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ quote $name }}
  annotations: {{ toJson $hook }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ quote $name }}
subjects:
  - kind: ServiceAccount
    name: {{ quote $name }}
    namespace: {{ .Release.Namespace | quote }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ quote $name }}
  namespace: {{ .Release.Namespace | quote }}
  annotations: {{ merge (dict "helm.sh/hook-weight" "1") $hook | toJson }}
spec:
  backoffLimit: 3
  template:
    spec:
      serviceAccountName: {{ quote $name }}
      restartPolicy: Never
      priorityClassName: {{ .Values.priorityClassName | quote }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      # Not .Values.tolerations, whose default would let the Job wait on an unreachable node.
      tolerations:
        {{- range include "evictd.tolerations" . | fromJsonArray }}
        - {{ toJson . }}
        {{- end }}
        {{- range .Values.tolerations }}{{ if .key }}
        - {{ toJson . }}
        {{- end }}{{ end }}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: untaint
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [untaint]
          resources: {{ toJson .Values.resources }}
          securityContext: {{- include "evictd.securityContext" . | nindent 12 }}
{{- end }}
