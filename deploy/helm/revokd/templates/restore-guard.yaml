{{- /*
Refuses the steps after which nodes would be ready without the backup. It looks at the claims, because they outlive an
uninstall. helm template sees none.
*/}}
{{- $name := include "revokd.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $guide := "see 'All nodes are lost' in docs/operations/kubernetes.md" }}

{{- $first := lookup "v1" "PersistentVolumeClaim" $namespace (print "data-" $name "-0") }}
{{- $others := list }}
{{- range include "revokd.nodes" . | splitList "," | rest }}
  {{- if lookup "v1" "PersistentVolumeClaim" $namespace (print "data-" .) }}{{ $others = append $others . }}{{ end }}
{{- end }}

{{- if .Values.restore.from }}
  {{- if $others }}
    {{- fail (printf "a restore needs empty nodes, but these have claims: %s: %s" (join ", " $others) $guide) }}
  {{- end }}
{{- else if and (dig "metadata" "annotations" "revokd.dev/restore" "" $first) (not $others) }}
  {{- if not (lookup "batch/v1" "Job" $namespace (print $name "-restore") | dig "status" "succeeded" 0) }}
    {{- fail (printf "the job %s-restore has not completed, so nodes would accept revoked tokens: %s" $name $guide) }}
  {{- end }}
{{- end }}
