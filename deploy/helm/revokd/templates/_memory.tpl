{{/* The bytes in a quantity of Kubernetes, or in a size such as 1GiB. It is 0 for none, and for petabytes. */}}
{{- define "revokd.bytes" -}}
{{- $text := toString . | trimSuffix "B" }}
{{- $number := regexFind `^[0-9.]+([eE][-+]?[0-9]+)?` $text }}
{{- $units := dict "m" 1e-3 "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12
  "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- mulf (float64 $number) (get $units (trimPrefix $number $text) | default 0) | int64 }}
{{- end }}

{{/* The memory limit in bytes of something that has resources, or 0. */}}
{{- define "revokd.memoryLimit" -}}
{{ include "revokd.bytes" ((.resources).limits).memory }}
{{- end }}

{{/* Not empty if records of this size leave the Go heap less than its fifth of the limit. It takes root and size. */}}
{{- define "revokd.exceedsLimit" -}}
{{- $limit := include "revokd.memoryLimit" .root.Values | int64 }}
{{- if and $limit (gt (mul (include "revokd.bytes" .size) 5) (mul $limit 4)) }}true{{ end }}
{{- end }}

{{/* The value of --max-memory. If it is empty, the node takes three quarters of its limit. */}}
{{- define "revokd.maxMemory" -}}
{{- $default := "1GiB" }}
{{- if .Values.maxMemory }}
  {{- .Values.maxMemory }}
{{- else if not (include "revokd.exceedsLimit" (dict "root" . "size" $default)) }}
  {{- $default }}
{{- else }}
  {{- /* Nodes that already run with the default in this limit keep it. With less they might be full at once. */}}
  {{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "revokd.name" .) }}
  {{- range dig "spec" "template" "spec" "containers" list $set }}
    {{- $sameLimit := eq (include "revokd.memoryLimit" .) (include "revokd.memoryLimit" $.Values) }}
    {{- if and (eq .name "revokd") $sameLimit (has (dict "name" "REVOKD_MAX_MEMORY" "value" $default) .env) }}
      {{- $default }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
