{{- if .Values.monitoring.enabled }}
{{- $name := include "revokd.name" . }}
{{- $secret := .Values.monitoring.existingSecret | default (print $name "-prometheus") | quote -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{- include "revokd.metadata" (dict "root" . "labels" .Values.monitoring.labels) | nindent 2 }}
spec:
  selector: {matchLabels: {{ include "revokd.selector" . }}} # the headless Service, which has unready nodes too
  endpoints:
    - port: api
      scheme: https
      interval: {{ .Values.monitoring.interval }}
      tlsConfig:
        serverName: {{ $name }}-api.{{ .Release.Namespace }}.svc # in the certificate of each node
        ca: {secret: {name: {{ $secret }}, key: ca.crt}}
      authorization:
        credentials: {name: {{ $secret }}, key: token}
      {{- if .Values.monitoring.rules }}
      # The rules of other releases ignore what has this label. A release without rules may rely on theirs.
      relabelings:
        - {action: replace, targetLabel: revokd_release, replacement: {{ include "revokd.release" . | quote }}}
      {{- end }}
{{- end }}
