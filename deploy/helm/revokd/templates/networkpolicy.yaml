{{- if .Values.networkPolicy.enabled }}
{{- $selector := include "revokd.selector" . -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "revokd.metadata" (dict "root" .) | nindent 2 }}
spec:
  podSelector: {matchLabels: {{ $selector }}}
  policyTypes: [Ingress, Egress]
  ingress:
    - from: [{podSelector: {matchLabels: {{ $selector }}}}]
      ports: [{port: 7950, protocol: TCP}, {port: 7956, protocol: TCP}, {port: 7956, protocol: UDP}]
    - from:
        - {namespaceSelector: {}, podSelector: {matchLabels: {revokd.dev/client: "true"}}}
        {{- if .Values.monitoring.enabled }}
        - {namespaceSelector: {}, podSelector: {matchLabels: {app.kubernetes.io/name: prometheus}}}
        {{- end }}
      ports: [{port: 7950, protocol: TCP}]
    {{- range .Values.networkPolicy.extraIngress }}
    - {{ toJson . }}
    {{- end }}
  egress:
    - to: [{podSelector: {matchLabels: {{ $selector }}}}]
      ports: [{port: 7950, protocol: TCP}, {port: 7956, protocol: TCP}, {port: 7956, protocol: UDP}]
    # DNS wherever it is: NodeLocal DNSCache has no pod that a selector could find.
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    - ports: [{port: 443, protocol: TCP}] # the keys of issuers
    {{- range .Values.networkPolicy.extraEgress }}
    - {{ toJson . }}
    {{- end }}
{{- end }}
