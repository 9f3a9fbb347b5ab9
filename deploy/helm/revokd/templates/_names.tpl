{{/* The name of the StatefulSet, with which all other names begin. */}}
{{- define "revokd.name" -}}
{{- if .Values.fullnameOverride }}{{ .Values.fullnameOverride }}
{{- else }}{{ .Release.Name }}{{ if not (contains "revokd" .Release.Name) }}-revokd{{ end }}
{{- end }}
{{- end }}

{{/* The port of the Service for clients. helm upgrade --reuse-values can leave service unset. */}}
{{- define "revokd.servicePort" -}}
{{ (.Values.service).port | default 7950 | int }}
{{- end }}

{{/* What tells releases apart in Prometheus. It can be too long for the label of a pod. */}}
{{- define "revokd.release" -}}
{{ include "revokd.name" . }}.{{ .Release.Namespace }}
{{- end }}

{{- define "revokd.secret" -}}
{{ .Values.existingSecret | default (include "revokd.name" .) }}
{{- end }}

{{- define "revokd.backupClaim" -}}
{{ .Values.backup.existingClaim | default (print (include "revokd.name" .) "-backup") }}
{{- end }}

{{/* The names of the nodes, with commas. */}}
{{- define "revokd.nodes" -}}
{{ range until (int .Values.replicas) }}{{ if . }},{{ end }}{{ include "revokd.name" $ }}-{{ . }}{{ end }}
{{- end }}

{{/* What follows the name of a node in its host name. */}}
{{- define "revokd.domain" -}}
.{{ include "revokd.name" . }}.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The labels that select the nodes and their claims. They can never change. */}}
{{- define "revokd.selector" -}}
{{ dict "app.kubernetes.io/name" "revokd" "app.kubernetes.io/instance" .Release.Name
  "app.kubernetes.io/component" "node" | toJson }}
{{- end }}

{{/* The metadata of an object. It takes root, and optionally suffix, labels and annotations. */}}
{{- define "revokd.metadata" -}}
{{- $release := .root.Release -}}
{{- $labels := dict "app.kubernetes.io/name" "revokd" "app.kubernetes.io/instance" $release.Name
  "app.kubernetes.io/managed-by" $release.Service -}}
name: {{ include "revokd.name" .root }}{{ .suffix }}
namespace: {{ quote $release.Namespace }}
labels: {{ merge $labels (.labels | default dict) (.root.Values.commonLabels | default dict) | toJson }}
{{- with merge dict (.annotations | default dict) (.root.Values.commonAnnotations | default dict) }}
annotations: {{ toJson . }}
{{- end }}
{{- end }}
