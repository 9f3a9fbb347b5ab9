{{- if .Values.restore.from }}
{{- $node := print (include "revokd.name" .) "-0" }}
{{- $upload := eq .Values.restore.from "/dev/stdin" -}}
# The backup becomes the data of the first node. The others copy it from there.
apiVersion: batch/v1
kind: Job
metadata: {{- include "revokd.metadata" (dict "root" . "suffix" "-restore") | nindent 2 }}
spec:
  backoffLimit: 0
  activeDeadlineSeconds: {{ int .Values.backup.activeDeadlineSeconds }}
  template:
    metadata: {{- include "revokd.podMetadata" (dict "root" . "component" "restore") | nindent 6 }}
    spec:
      {{- include "revokd.pod" . | nindent 6 }}
      {{- with (.Values.affinity).nodeAffinity }}
      affinity: {nodeAffinity: {{ toJson . }}} # the volume is made where this pod runs
      {{- end }}
      restartPolicy: Never
      containers:
        - name: restore
          {{- include "revokd.jobContainer" . | nindent 10 }}
          args: [restore, {{ quote .Values.restore.from }}, --node-name={{ $node }}, --data-dir=/data]
          stdin: {{ $upload }}
          stdinOnce: {{ $upload }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /secrets, readOnly: true}
            {{- if not $upload }}
            - {name: backup, mountPath: /backup, readOnly: true}
            {{- end }}
      volumes:
        - {name: data, persistentVolumeClaim: {claimName: data-{{ $node }}}}
        - {{ include "revokd.secretVolume" . }}
        {{- if not $upload }}
        - {{ include "revokd.backupVolume" . }}
        {{- end }}
---
# As the StatefulSet would make it.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $node }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "revokd.selector" . }}
  annotations: {{ set (include "revokd.keep" . | fromJson) "revokd.dev/restore" .Values.restore.from | toJson }}
spec: {{- include "revokd.claim" .Values.persistence | nindent 2 }}
{{- end }}
