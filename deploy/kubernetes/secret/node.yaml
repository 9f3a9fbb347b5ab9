# The nodes issue their own certificates. These also get the name of the Service revokd-api, and the full names of the
# Services and the pod. Replace cluster.local if your cluster has another DNS domain, and append any name of your own.
- op: add
  path: /spec/template/spec/containers/0/env/-
  value: {name: REVOKD_CLUSTER_SECRET_FILE, value: "/secrets/cluster.secret"}
- op: add
  path: /spec/template/spec/containers/0/env/-
  value:
    name: REVOKD_TLS_HOST
    value: "revokd-api.$(POD_NAMESPACE).svc,\
      revokd-api.$(POD_NAMESPACE).svc.cluster.local,\
      revokd.$(POD_NAMESPACE).svc.cluster.local,\
      $(REVOKD_NODE_NAME).revokd.$(POD_NAMESPACE).svc.cluster.local"
