# The CA, the keys and the bearer tokens that all nodes share.
- op: add
  path: /spec/template/spec/containers/0/env/-
  value: {name: REVOKD_TLS_CA, value: "/secrets/ca.crt"}
- op: add
  path: /spec/template/spec/containers/0/env/-
  value: {name: REVOKD_GOSSIP_KEY_FILE, value: "/secrets/gossip.key"}
- op: add
  path: /spec/template/spec/containers/0/env/-
  value: {name: REVOKD_KEY_FILE, value: "/secrets/fingerprint.key"}
- op: add
  path: /spec/template/spec/containers/0/env/-
  value: {name: REVOKD_CREDENTIALS, value: "/secrets/credentials.yaml"}
