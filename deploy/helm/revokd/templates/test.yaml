{{- /* A pod of helm test. It takes root, name, node and args. helm test --logs reads only one container of a pod. */}}
{{- define "revokd.testPod" -}}
{{- $pod := include "revokd.podMetadata" (dict "root" .root "component" "test") | fromYaml }}
{{- $hook := merge (dict "helm.sh/hook" "test") ($pod.annotations | default dict) }}
{{- $metadata := dict "root" .root "suffix" (print "-test-" .name) "labels" $pod.labels "annotations" $hook -}}
apiVersion: v1
kind: Pod
metadata: {{- include "revokd.metadata" $metadata | nindent 2 }}
spec:
  {{- include "revokd.pod" .root | nindent 2 }}
  # helm --wait returns while DNS caches may still have the old address of a pod.
  restartPolicy: OnFailure
  activeDeadlineSeconds: 90
  containers:
    - name: {{ first .args }}
      {{- include "revokd.jobContainer" .root | nindent 6 }}
      args: {{ append .args (print "--addr=https://" .node (include "revokd.domain" .root) ":7950") | toJson }}
      volumeMounts:
        - {name: secrets, mountPath: /secrets, readOnly: true}
  volumes:
    - {{ include "revokd.secretVolume" .root }}
{{- end }}

{{- $nodes := include "revokd.nodes" . | splitList "," }}
{{- range $n, $node := $nodes }}
# Asks a node whether it answers checks and takes writes. The readiness probe can pass without the second.
{{ include "revokd.testPod" (dict "root" $ "name" $n "node" $node "args" (list "health")) }}
---
{{- end }}
# Fails if a voter is missing, as after a rollback to fewer pods. revokd health only warns of that, and the image has no
# shell to read the warning. So this asks about a made-up token of the year 2100, which no logout covers, and demands
# that the node has heard from all voters. It must be explain: a check would count towards alerts, and the node would
# take the token for a real one, and then warn that logouts match no token.
{{- $claims := `--claims={"iss":"helm-test","iat":4102444800,"exp":4102444801}` }}
{{- $args := list "explain" $claims "--freshness=all" "--max-staleness=5s" }}
{{ include "revokd.testPod" (dict "root" . "name" "voters" "node" (first $nodes) "args" $args) }}
