# The backup job is an admin by its certificate.
- op: add
  path: /spec/jobTemplate/spec/template/spec/containers/0/env
  value:
    - {name: REVOKD_TLS_CA, value: /secrets/ca.crt}
    - {name: REVOKD_TLS_CERT, value: /secrets/admin.crt}
    - {name: REVOKD_TLS_KEY, value: /secrets/admin.key}
- op: replace
  path: /spec/jobTemplate/spec/template/spec/volumes/1/secret/secretName
  value: revokd-admin
