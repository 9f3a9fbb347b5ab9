{{- /* The mistakes for which values.schema.json has no clear message. */}}
{{- $name := include "revokd.name" . }}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,44}$" $name) }}
{{- $source := ternary "the release's name" "fullnameOverride" (empty .Values.fullnameOverride) }}
{{- fail (printf "%s gives %q: want a lower-case letter, then at most 44 of them, digits or dashes" $source $name) }}
{{- end }}

{{- /* Renamed nodes would get new volumes, and form an empty cluster. helm template cannot see this. */}}
{{- if and .Release.IsUpgrade (not (lookup "apps/v1" "StatefulSet" .Release.Namespace $name)) }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- if eq (toJson .spec.selector.matchLabels) (include "revokd.selector" $) }}
{{- fail (printf "fullnameOverride cannot change: the nodes are named %s, and as %s they would accept revoked tokens"
  .metadata.name $name) }}
{{- end }}
{{- end }}
{{- end }}

{{- with .Values.service }}
{{- if and (or .nodePort .externalTrafficPolicy) (not (has .type (list "NodePort" "LoadBalancer"))) }}
{{- fail "service.nodePort and service.externalTrafficPolicy need the service.type NodePort or LoadBalancer" }}
{{- end }}
{{- end }}

{{- with .Values.jwt }}
{{- if ne (list .keyFiles .issuer .jwksURL .issuersFile .noIssuer | compact | len) 1 }}
{{- fail (print "say who signs your tokens: set exactly one of jwt.keyFiles, jwt.issuer, jwt.jwksURL and jwt.issuersFile"
  ", or jwt.noIssuer=true for nodes without a key") }}
{{- end }}
{{- if and .issuersFile .tokenLifetime }}
{{- fail "jwt.tokenLifetime does not apply to jwt.issuersFile: set max_token_lifetime in that file" }}
{{- end }}
{{- end }}

{{- if include "revokd.exceedsLimit" . }}
{{- fail (printf "maxMemory is %s, so a memory limit of %v can kill the nodes before they are full: set maxMemory=auto"
  .Values.maxMemory .Values.resources.limits.memory) }}
{{- end }}
