{{- /* The mistakes for which values.schema.json has no clear message. */}}
{{- $name := include "revokd.name" . }}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,44}$" $name) }}
{{- fail (printf "the release's name gives %q: want a letter, then at most 44 letters, digits or dashes" $name) }}
{{- end }}

{{- with .Values.jwt }}
{{- if ne (list .keyFiles .issuer .jwksURL .issuersFile | compact | len) 1 }}
{{- fail "say who signs your tokens: set exactly one of jwt.keyFiles, jwt.issuer, jwt.jwksURL and jwt.issuersFile" }}
{{- end }}
{{- if and .issuersFile .tokenLifetime }}
{{- fail "jwt.tokenLifetime does not apply to jwt.issuersFile: set max_token_lifetime in that file" }}
{{- end }}
{{- end }}
