{{/* The metadata of a pod. It takes root and component. */}}
{{- define "revokd.podMetadata" -}}
{{- $values := .root.Values -}}
{{- $labels := set (include "revokd.selector" .root | fromJson) "app.kubernetes.io/component" .component -}}
{{- if ne .component "node" }}{{ $_ := set $labels "revokd.dev/client" "true" }}{{ end -}}
labels: {{ merge $labels ($values.podLabels | default dict) ($values.commonLabels | default dict) | toJson }}
{{- with $values.podAnnotations }}
annotations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* What the specs of all pods share. */}}
{{- define "revokd.pod" -}}
serviceAccountName: {{ include "revokd.name" . }}
automountServiceAccountToken: false
enableServiceLinks: false # variables such as REVOKD_PORT would look like settings
securityContext: {{ toJson .Values.podSecurityContext }}
{{- range $field, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $field }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* What all containers share. */}}
{{- define "revokd.container" -}}
image: {{ print .Values.image.repository ":" .Values.image.tag | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{ toJson .Values.securityContext }}
{{- end }}

{{/* What the containers share that run a command and end. env comes last, so that it can be extended. */}}
{{- define "revokd.jobContainer" -}}
{{ include "revokd.container" . }}
resources: {{ toJson .Values.jobResources }}
env:
  - {name: REVOKD_CLUSTER_SECRET_FILE, value: /secrets/cluster.secret}
{{- end }}
