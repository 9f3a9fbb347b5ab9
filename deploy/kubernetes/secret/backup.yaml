# The backup job is an admin by the cluster secret.
- op: add
  path: /spec/jobTemplate/spec/template/spec/containers/0/env
  value:
    - {name: REVOKD_CLUSTER_SECRET_FILE, value: /secrets/cluster.secret}
