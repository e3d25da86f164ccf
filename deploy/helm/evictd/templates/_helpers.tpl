{{- define "evictd.selector" -}}
app.kubernetes.io/name: evictd
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "evictd.metadata" -}}
name: {{ .Release.Name | quote }}
labels:
  {{- include "evictd.selector" . | nindent 2 }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "evictd.securityContext" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end }}

{{/* An environment variable instead of part of evictd.yaml, so that $(HOST_IP) is expanded. */}}
{{- define "evictd.sources" -}}
{{- $settings := dict "enabled" true "customResources" true "kubeletInsecureSkipTlsVerify" .Values.kubelet.insecureSkipTlsVerify }}
{{- with .Values.kubelet.url }}{{ $_ := set $settings "kubeletUrl" . }}{{ end }}
{{- if .Values.kubelet.ca }}{{ $_ := set $settings "kubeletCaFile" "/etc/evictd/kubelet-ca.crt" }}{{ end }}
{{- if .Values.taint }}{{ $_ := set $settings "taint" true }}{{ end }}
{{- if .Values.allowExec }}{{ $_ := set $settings "allowExec" true }}{{ end }}
{{- range .Values.config.responders }}
{{- if and .exec (not $.Values.allowExec) }}{{ fail (printf "the responder %s uses exec; set allowExec=true, which grants pods/exec" .name) }}{{ end }}
{{- end }}
{{- dict "runtimes" (dict "kubernetes" $settings) | toJson }}
{{- end }}
