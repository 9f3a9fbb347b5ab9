{{- $pod := include "revokd.podMetadata" (dict "root" . "component" "test") | fromYaml }}
{{- $hook := merge (dict "helm.sh/hook" "test") ($pod.annotations | default dict) -}}
# Asks each node whether it answers checks and takes writes. The readiness probe can pass without the second.
# Each has a pod of its own, because helm test --logs reads only one container.
{{- range $n, $node := include "revokd.nodes" . | splitList "," }}
{{- $metadata := dict "root" $ "suffix" (print "-test-" $n) "labels" $pod.labels "annotations" $hook }}
{{- if $n }}
---
{{- end }}
apiVersion: v1
kind: Pod
metadata: {{- include "revokd.metadata" $metadata | nindent 2 }}
spec:
  {{- include "revokd.pod" $ | nindent 2 }}
  # helm --wait returns while DNS caches may still have the old address of a pod.
  restartPolicy: OnFailure
  activeDeadlineSeconds: 90
  containers:
    - name: health
      {{- include "revokd.jobContainer" $ | nindent 6 }}
        # As after a rollback to fewer pods than voters.
        - {name: REVOKD_FAIL_ON, value: quorum_at_risk}
      args: [health, "--addr=https://{{ $node }}{{ include "revokd.domain" $ }}:7950"]
      volumeMounts:
        - {name: secrets, mountPath: /secrets, readOnly: true}
  volumes:
    - {{ include "revokd.secretVolume" $ }}
{{- end }}
