# The certificate of each node.
- op: add
  path: /spec/template/spec/containers/0/env/-
  value: {name: REVOKD_TLS_CERT, value: "/secrets/$(REVOKD_NODE_NAME).crt"}
- op: add
  path: /spec/template/spec/containers/0/env/-
  value: {name: REVOKD_TLS_KEY, value: "/secrets/$(REVOKD_NODE_NAME).key"}
