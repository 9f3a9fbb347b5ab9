{{- define "revokd.secretVolume" -}}
{name: secrets, secret: {secretName: {{ include "revokd.secret" . | quote }}, defaultMode: 0440}}
{{- end }}

{{- define "revokd.backupVolume" -}}
{name: backup, persistentVolumeClaim: {claimName: {{ include "revokd.backupClaim" . | quote }}}}
{{- end }}

{{/* The spec of a claim. It takes size and storageClass. */}}
{{- define "revokd.claim" -}}
accessModes: [ReadWriteOnce]
resources: {requests: {storage: {{ quote .size }}}}
{{- with .storageClass }}
storageClassName: {{ quote . }}
{{- end }}
{{- end }}

{{/* The annotations with which a claim outlives the release. */}}
{{- define "revokd.keep" -}}
{"helm.sh/resource-policy": "keep", "argocd.argoproj.io/sync-options": "Delete=false,Prune=false"}
{{- end }}
