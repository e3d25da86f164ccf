{{- /*
Helm revokes evictd's permissions before its pods have stopped, and a crashed pod removes nothing.
A Job therefore removes the taint, and another withdraws the native requests. Each runs after an
uninstall, or after an upgrade that takes away its permission.
*/}}
{{- $cleanups := list
  (dict "command" "untaint" "isEnabled" .Values.taint "group" "" "resource" "nodes" "verbs" (list "get" "list" "patch"))
  (dict "command" "withdraw-native" "isEnabled" (include "evictd.acts" .) "group" "lifecycle.k8s.io" "resource" "evictionrequests" "verbs" (list "list" "patch"))
}}
{{- range $cleanup := $cleanups }}
{{- with $ }}
{{- $event := ternary "post-delete" "" (not (empty $cleanup.isEnabled)) }}
{{- if and .Release.IsUpgrade (not $cleanup.isEnabled) }}
{{- range (lookup "rbac.authorization.k8s.io/v1" "ClusterRole" "" .Release.Name).rules }}
{{- if and (has $cleanup.resource .resources) (has "patch" .verbs) }}{{ $event = "post-upgrade" }}{{ end }}
{{- end }}
{{- end }}
{{- if $event }}
{{- $name := printf "%s-%s" .Release.Name $cleanup.command }}
{{- $hook := dict "helm.sh/hook" $event "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
---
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
  - {apiGroups: [{{ quote $cleanup.group }}], resources: [{{ $cleanup.resource }}], verbs: {{ toJson $cleanup.verbs }}}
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
        - name: {{ $cleanup.command }}
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [{{ $cleanup.command }}]
          resources: {{ toJson .Values.resources }}
          securityContext: {{- include "evictd.securityContext" . | nindent 12 }}
{{- end }}
{{- end }}
{{- end }}
