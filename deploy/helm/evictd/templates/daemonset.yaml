apiVersion: apps/v1
kind: DaemonSet
metadata:
  {{- include "evictd.metadata" . | nindent 2 }}
  namespace: {{ .Release.Namespace | quote }}
spec:
  selector:
    matchLabels: {{- include "evictd.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "evictd.selector" . | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: evictd
        checksum/config: {{ include (print .Template.BasePath "/configmap.yaml") . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      serviceAccountName: {{ .Release.Name | quote }}
      priorityClassName: {{ .Values.priorityClassName | quote }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ concat (.Values.tolerations | default list) (include "evictd.tolerations" . | fromJsonArray) | toJson }}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      enableServiceLinks: false # a Service named evictd would add EVICTD_* variables
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: evictd
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [up]
          env:
            - name: HOST_IP
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
            - name: EVICTD_NODE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: EVICTD_CONFIG
              value: /etc/evictd/evictd.yaml
            - name: EVICTD_BROKER
              value: mqtt://127.0.0.1:{{ .Values.broker.port }}
            - name: EVICTD_SOURCES
              value: {{ include "evictd.sources" . | quote }}
            {{- if .Values.tokenSecret }}
            - name: EVICTD_GATEWAY
              value: "{tokenFile: /etc/evictd-token/token}"
            {{- end }}
            {{- with .Values.env }}{{ toYaml . | nindent 12 }}{{ end }}
          # Only readiness depends on the kubelet, API server and broker: a restart fixes none of them.
          startupProbe:
            exec: {command: [evictd, health]}
            periodSeconds: 5
            timeoutSeconds: 20
            failureThreshold: 36
          livenessProbe:
            exec: {command: [evictd, health]}
            periodSeconds: 60
            timeoutSeconds: 20
          readinessProbe:
            exec: {command: [evictd, health, --ready]}
            periodSeconds: 30
            timeoutSeconds: 20
            failureThreshold: 2
          resources: {{ toJson .Values.resources }}
          securityContext: {{- include "evictd.securityContext" . | nindent 12 }}
          volumeMounts:
            - {name: config, mountPath: /etc/evictd, readOnly: true}
            - {name: state, mountPath: /var/lib/evictd}
            - {name: run, mountPath: /run/evictd}
            - {name: tmp, mountPath: /tmp}
            {{- if .Values.tokenSecret }}
            - {name: token, mountPath: /etc/evictd-token, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
        - name: broker
          image: {{ .Values.broker.image | quote }}
          command: [mosquitto, -c, /etc/evictd/mosquitto.conf]
          readinessProbe: &subscribe
            exec:
              command: [mosquitto_sub, -h, 127.0.0.1, -p, {{ quote .Values.broker.port }}, -t, health, -E]
            periodSeconds: 30
            timeoutSeconds: 20
          livenessProbe: *subscribe
          resources: {{ toJson .Values.broker.resources }}
          securityContext: {{- include "evictd.securityContext" . | nindent 12 }}
          volumeMounts:
            - {name: config, mountPath: /etc/evictd, readOnly: true}
      volumes:
        - name: config
          configMap:
            name: {{ .Release.Name | quote }}
        - name: state
          emptyDir: {}
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        - name: tmp # in memory, because the kubelet enforces no disk limit on a critical pod
          emptyDir: {medium: Memory, sizeLimit: {{ .Values.tmpSizeLimit | default "32Mi" | quote }}}
        {{- with .Values.tokenSecret }}
        - name: token
          secret: {secretName: {{ quote . }}}
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
