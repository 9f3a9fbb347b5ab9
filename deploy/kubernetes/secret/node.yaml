# The nodes issue their own certificates. These also get the name of the Service revokd-api.
- op: add
  path: /spec/template/spec/containers/0/env/-
  value: {name: REVOKD_CLUSTER_SECRET_FILE, value: "/secrets/cluster.secret"}
- op: add
  path: /spec/template/spec/containers/0/env/-
  value: {name: REVOKD_TLS_HOST, value: "revokd-api.$(POD_NAMESPACE).svc"}
