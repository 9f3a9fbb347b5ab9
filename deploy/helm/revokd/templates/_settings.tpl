{{/* The variables of a node that extraEnv can replace. */}}
{{- define "revokd.settings" -}}
{{- $name := include "revokd.name" . -}}
- {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
- {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
- {name: REVOKD_NODE_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
- {name: REVOKD_DATA_DIR, value: /data}
- {name: REVOKD_API_ADDR, value: "0.0.0.0:7950"}
- {name: REVOKD_API_ADVERTISE, value: "$(REVOKD_NODE_NAME).{{ $name }}.$(POD_NAMESPACE).svc:7950"}
- {name: REVOKD_JOIN, value: "dns+{{ $name }}.$(POD_NAMESPACE).svc:7956"}
# A new cluster needs all of these, so pods with empty volumes cannot form one while another is down.
- {name: REVOKD_FIRST_VOTERS, value: {{ include "revokd.nodes" . | quote }}}
{{- if .Values.jwt.noIssuer }}
- {name: REVOKD_NO_ISSUER, value: "true"}
{{- end }}
{{- with .Values.jwt.keyFiles }}
- {name: REVOKD_JWT_SECRET_FILE, value: {{ print "/secrets/" (join ",/secrets/" .) | quote }}}
{{- end }}
{{- with .Values.jwt.issuer }}
- {name: REVOKD_ISSUER, value: {{ quote . }}}
{{- end }}
{{- with .Values.jwt.jwksURL }}
- {name: REVOKD_JWKS_URL, value: {{ quote . }}}
{{- end }}
{{- with .Values.jwt.issuersFile }}
- {name: REVOKD_ISSUERS, value: {{ print "/secrets/" . | quote }}}
{{- end }}
{{- with .Values.jwt.tokenLifetime }}
- {name: REVOKD_TOKEN_LIFETIME, value: {{ quote . }}}
{{- end }}
{{- if ne .Values.maxMemory "auto" }}
- {name: REVOKD_MAX_MEMORY, value: {{ quote .Values.maxMemory }}}
{{- end }}
- {name: REVOKD_SHUTDOWN_DELAY, value: 5s}
- {name: REVOKD_LOG_FORMAT, value: json}
- {name: REVOKD_CLUSTER_SECRET_FILE, value: /secrets/cluster.secret}
{{- end }}

{{/*
The further names in a node's certificate. It takes root and extra, which is REVOKD_TLS_HOST of extraEnv, or empty.
The node adds the short names of its pod and of the headless Service by itself.
*/}}
{{- define "revokd.tlsHosts" -}}
{{- $name := include "revokd.name" .root }}
{{- $full := print "$(POD_NAMESPACE).svc." (.root.Values.clusterDomain | default "cluster.local") }}
{{- $hosts := list (print $name "-api.$(POD_NAMESPACE).svc") (print $name "-api." $full) (print $name "." $full)
  (print "$(REVOKD_NODE_NAME)." $name "." $full) | join "," }}
{{- $optional := false }}
{{- range .extra.valueFrom }}{{ $optional = .optional }}{{ end }}
{{- if not .extra }}
- {name: REVOKD_TLS_HOST, value: {{ quote $hosts }}}
{{- else if .extra.value }}
- {name: REVOKD_TLS_HOST, value: {{ print $hosts "," (toString .extra.value | trimAll "\"' \n") | quote }}}
{{- else if and .extra.valueFrom (not $optional) }}
- {name: REVOKD_TLS_HOST, value: {{ print $hosts ",$(CHART_USER_TLS_HOST)" | quote }}}
{{- else }}
{{- /*
A node would not start with more: an empty value is for nodes without a cluster secret, and the kubelet does not expand
a reference to an optional variable that is missing.
*/}}
- {{ toJson .extra }}
{{- end }}
{{- end }}
