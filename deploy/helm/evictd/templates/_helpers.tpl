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

{{/* Not empty if any node is in mode `act`. */}}
{{- define "evictd.acts" -}}
{{- $modes := list .Values.config.mode }}
{{- range .Values.config.nodes }}{{ $modes = append $modes .mode }}{{ end }}
{{- if has "act" $modes }}true{{ end }}
{{- end }}

{{/* With --reuse-values, an upgrade from a chart without `taintKey` leaves it unset. */}}
{{- define "evictd.taintKey" -}}
{{- $key := .Values.taintKey | default "evictd.io/pressure" | toString }}
{{- if not (regexMatch "^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$" $key) }}
{{- fail "taintKey: expected a key such as acme.io/pressure, without a value or an effect" }}
{{- end }}
{{- $key }}
{{- end }}

{{/* A JSON list. It includes the default key, whose taint a crashed pod may have left before a change. */}}
{{- define "evictd.tolerations" -}}
{{- $tolerations := list }}
{{- range list (include "evictd.taintKey" .) "evictd.io/pressure" | uniq }}
{{- $tolerations = append $tolerations (dict "key" . "operator" "Exists") }}
{{- end }}
{{- toJson $tolerations }}
{{- end }}

{{/* An environment variable instead of part of evictd.yaml, so that $(HOST_IP) is expanded. */}}
{{- define "evictd.sources" -}}
{{- $settings := dict "enabled" true "customResources" true "kubeletInsecureSkipTlsVerify" .Values.kubelet.insecureSkipTlsVerify }}
{{- with .Values.kubelet.url }}{{ $_ := set $settings "kubeletUrl" . }}{{ end }}
{{- if .Values.kubelet.ca }}{{ $_ := set $settings "kubeletCaFile" "/etc/evictd/kubelet-ca.crt" }}{{ end }}
{{- if .Values.taint }}{{ $_ := set $settings "taint" true }}{{ end }}
{{- $key := include "evictd.taintKey" . }}
{{- if ne $key "evictd.io/pressure" }}{{ $_ := set $settings "taintKey" $key }}{{ end }}
{{- if .Values.allowExec }}{{ $_ := set $settings "allowExec" true }}{{ end }}
{{- if .Values.nativeResponders }}{{ $_ := set $settings "nativeResponders" true }}{{ end }}
{{- range .Values.config.responders }}
{{- if and .exec (not $.Values.allowExec) }}{{ fail (printf "the responder %s uses exec; set allowExec=true, which grants pods/exec" .name) }}{{ end }}
{{- end }}
{{- dict "runtimes" (dict "kubernetes" $settings) | toJson }}
{{- end }}
