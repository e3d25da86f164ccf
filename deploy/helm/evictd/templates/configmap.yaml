apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "evictd.metadata" . | nindent 2 }}
  namespace: {{ .Release.Namespace | quote }}
data:
  evictd.yaml: |
    {{- toYaml .Values.config | nindent 4 }}
  mosquitto.conf: |
    listener {{ .Values.broker.port }} 127.0.0.1
    allow_anonymous true
    max_queued_messages 100000
    max_queued_bytes 33554432
    max_packet_size 4194304
    set_tcp_nodelay true
    connection_messages false
  {{- with .Values.kubelet.ca }}
  kubelet-ca.crt: {{ quote . }}
  {{- end }}
