{{- define "revokd.bindPod" -}}
metadata: {{- include "revokd.podMetadata" (dict "root" . "component" "bind") | nindent 2 }}
spec:
  {{- include "revokd.pod" . | nindent 2 }}
  restartPolicy: OnFailure
  containers:
    - name: bind
      {{- include "revokd.jobContainer" . | nindent 6 }}
      args: [version]
  volumes:
    - {{ include "revokd.backupVolume" . }}
{{- end }}

{{- if and .Values.backup.enabled (not .Values.backup.existingClaim) }}
{{- $keep := include "revokd.keep" . | fromJson }}
{{- $pod := include "revokd.bindPod" . -}}
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{- include "revokd.metadata" (dict "root" . "suffix" "-backup" "annotations" $keep) | nindent 2 }}
spec: {{- include "revokd.claim" .Values.backup | nindent 2 }}
---
# Most storage classes bind a claim only for its first pod, so helm --wait would wait for the first nightly backup.
# The pod of a Job cannot change, so its hash is in the name.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "revokd.metadata" (dict "root" . "suffix" (print "-bind-" (sha256sum $pod | trunc 8))) | nindent 2 }}
spec:
  activeDeadlineSeconds: {{ int .Values.backup.activeDeadlineSeconds }}
  template: {{- $pod | nindent 4 }}
{{- end }}
