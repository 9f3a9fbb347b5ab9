{{/* The bytes in a quantity of Kubernetes, or in a size such as 1GiB. It is 0 for none, auto and petabytes. */}}
{{- define "revokd.bytes" -}}
{{- $text := toString . | trimSuffix "B" }}
{{- $number := regexFind `^[0-9.]+([eE][-+]?[0-9]+)?` $text }}
{{- $units := dict "m" 1e-3 "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12
  "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- mulf (float64 $number) (get $units (trimPrefix $number $text) | default 0) | int64 }}
{{- end }}

{{/* Not empty if maxMemory is in use, and leaves the Go heap less than its fifth of the limit. */}}
{{- define "revokd.exceedsLimit" -}}
{{- $size := include "revokd.bytes" .Values.maxMemory }}
{{- range .Values.extraEnv }}{{ if eq .name "REVOKD_MAX_MEMORY" }}{{ $size = 0 }}{{ end }}{{ end }}
{{- $limit := include "revokd.bytes" ((.Values.resources).limits).memory | int64 }}
{{- if and $limit (gt (mul $size 5) (mul $limit 4)) }}true{{ end }}
{{- end }}
