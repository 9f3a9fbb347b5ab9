{{- if and .Values.backup.enabled (not .Values.restore.from) -}}
apiVersion: batch/v1
kind: CronJob
metadata: {{- include "revokd.metadata" (dict "root" . "suffix" "-backup") | nindent 2 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A job that hangs would keep all later ones from starting.
      activeDeadlineSeconds: {{ int .Values.backup.activeDeadlineSeconds }}
      template:
        metadata: {{- include "revokd.podMetadata" (dict "root" . "component" "backup") | nindent 10 }}
        spec:
          {{- include "revokd.pod" . | nindent 10 }}
          restartPolicy: OnFailure
          containers:
            - name: backup
              {{- include "revokd.jobContainer" . | nindent 14 }}
              args:
                - backup
                - /backup
                - --keep={{ int .Values.backup.keep }}
                - --addr=https://{{ include "revokd.name" . }}-api:{{ include "revokd.servicePort" . }}
              volumeMounts:
                - {name: backup, mountPath: /backup}
                - {name: secrets, mountPath: /secrets, readOnly: true}
          volumes:
            - {{ include "revokd.backupVolume" . }}
            - {{ include "revokd.secretVolume" . }}
{{- end }}
