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
apiVersion: v1
kind: Service
metadata:
  {{- include "revokd.metadata" (dict "root" . "suffix" "-api" "annotations" .Values.serviceAnnotations) | nindent 2 }}
spec:
  sessionAffinity: ClientIP # a library forgets its verdicts when it meets another node
  selector: {{ include "revokd.selector" . }}
  ports:
    - {name: api, port: 7950, targetPort: api}
