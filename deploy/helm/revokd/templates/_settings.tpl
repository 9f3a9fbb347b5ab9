{{/* The environment of a node. */}}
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
- {name: REVOKD_MAX_MEMORY, value: {{ quote .Values.maxMemory }}}
- {name: REVOKD_SHUTDOWN_DELAY, value: 5s}
- {name: REVOKD_LOG_FORMAT, value: json}
- {name: REVOKD_CLUSTER_SECRET_FILE, value: /secrets/cluster.secret}
- {name: REVOKD_TLS_HOST, value: "{{ $name }}-api.$(POD_NAMESPACE).svc"}
{{- end }}
