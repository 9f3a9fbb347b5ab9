{{- if and .Values.monitoring.enabled .Values.monitoring.rules }}
{{- /*
Rules about a whole cluster see only this release's nodes, or the backups of another one would count too. Those about
single processes also see what no release has claimed, because sidecars are in other jobs and namespaces.
*/}}
{{- $name := include "revokd.name" . }}
{{- $release := include "revokd.release" . }}
{{- $nodes := printf "job=%q, namespace=%q" $name .Release.Namespace }}
{{- $processes := printf `revokd_release=~"%s|"` $release }}
{{- $aggregated := print `(((max|min|sum|max_over_time)\(|on \(\) )revokd_\w+\{)` (regexQuoteMeta $processes) }}

{{- $spec := .Files.Get "files/alerts.yml" | replace "the job revokd" (print "the job " $name) | fromYaml }}
{{- range $spec.groups }}
{{- range .rules }}
  {{- $expr := regexReplaceAll `\brevokd_\w+` .expr (print "${0}{" $processes "}") | replace "}{" ", " }}
  {{- $expr = regexReplaceAll $aggregated $expr (print "${1}" $nodes) }}
  {{- $_ := set . "expr" (replace `{job="revokd"}` (print "{" $nodes "}") $expr) }}
  {{- /* Alertmanager takes alerts with equal labels for one. That is right only if they name an instance. */}}
  {{- if not (contains "$labels.instance" .annotations.summary) }}
    {{- $_ := set .labels "revokd_release" $release }}
  {{- end }}
{{- end }}
{{- end -}}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "revokd.metadata" (dict "root" . "labels" .Values.monitoring.labels) | nindent 2 }}
spec: {{- toYaml $spec | nindent 2 }}
{{- end }}
