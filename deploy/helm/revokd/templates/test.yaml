{{- $pod := include "revokd.podMetadata" (dict "root" . "component" "test") | fromYaml }}
{{- $hook := merge (dict "helm.sh/hook" "test") ($pod.annotations | default dict) -}}
# Asks each node whether it answers checks and takes writes. The readiness probe can pass without the second.
apiVersion: v1
kind: Pod
metadata:
  {{- include "revokd.metadata" (dict "root" . "suffix" "-test" "labels" $pod.labels "annotations" $hook) | nindent 2 }}
spec:
  {{- include "revokd.pod" . | nindent 2 }}
  # helm --wait returns while DNS caches may still have the old address of a pod.
  restartPolicy: OnFailure
  activeDeadlineSeconds: 90
  containers:
    {{- range include "revokd.nodes" . | splitList "," }}
    - name: {{ . }}
      {{- include "revokd.jobContainer" $ | nindent 6 }}
      args: [health, "--addr=https://{{ . }}{{ include "revokd.domain" $ }}:7950"]
      volumeMounts:
        - {name: secrets, mountPath: /secrets, readOnly: true}
    {{- end }}
  volumes:
    - {{ include "revokd.secretVolume" . }}
