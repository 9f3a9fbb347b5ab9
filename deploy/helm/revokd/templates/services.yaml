# The names of the pods. It has unready ones too, because nodes become ready only by finding each other.
apiVersion: v1
kind: Service
metadata: {{- include "revokd.metadata" (dict "root" . "labels" (include "revokd.selector" . | fromJson)) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ include "revokd.selector" . }}
  ports:
    - {name: api, port: 7950, targetPort: api}
    - {name: gossip, port: 7956, targetPort: gossip}
    - {name: gossip-udp, port: 7956, targetPort: gossip-udp, protocol: UDP}
---
# For clients that take only one address.
{{- $service := .Values.service | default dict }}
{{- $metadata := dict "root" . "suffix" "-api" "labels" $service.labels "annotations" .Values.serviceAnnotations }}
apiVersion: v1
kind: Service
metadata: {{- include "revokd.metadata" $metadata | nindent 2 }}
spec:
  {{- /* What is not set stays out, so that an upgrade does not undo a change that was made with kubectl. */}}
  {{- range $field, $value := omit $service "labels" "port" "nodePort" "sessionAffinity" }}
  {{- if $value }}
  {{ $field }}: {{ toJson $value }}
  {{- end }}
  {{- end }}
  sessionAffinity: {{ $service.sessionAffinity | default "ClientIP" }}
  selector: {{ include "revokd.selector" . }}
  ports:
    - name: api
      port: {{ include "revokd.servicePort" . }}
      targetPort: api
      {{- with $service.nodePort }}
      nodePort: {{ int . }}
      {{- end }}
