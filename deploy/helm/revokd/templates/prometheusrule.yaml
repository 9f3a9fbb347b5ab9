{{- if and .Values.monitoring.enabled .Values.monitoring.rules }}
{{- /*
Rules about a whole cluster must see only this release, or the backups of another one would count too.
Those about single processes stay as they are, because they also watch sidecars.
*/}}
{{- $name := include "revokd.name" . }}
{{- $release := printf "{job=%q, namespace=%q}" $name .Release.Namespace }}
{{- $rules := .Files.Get "files/alerts.yml" | replace `{job="revokd"}` $release }}
{{- $rules = replace "the job revokd" (print "the job " $name) $rules }}
{{- $aggregated := `((max|min|sum|max_over_time)\(|on \(\) )revokd_\w+` -}}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "revokd.metadata" (dict "root" . "labels" .Values.monitoring.labels) | nindent 2 }}
spec: {{- regexReplaceAll $aggregated $rules (print "${0}" $release) | nindent 2 }}
{{- end }}
