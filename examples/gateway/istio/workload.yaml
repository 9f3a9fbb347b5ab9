# For kubectl patch deployment shop --patch-file: revokd gateway joins the pod, and follows the nodes of
# deploy/kubernetes over their own TLS. The Secret has REVOKD_URL, as in docs/operations/kubernetes.md. Not run.
spec:
  template:
    metadata:
      labels: {revokd.dev/client: "true"} # the network policy of the nodes asks for it
      annotations: {traffic.sidecar.istio.io/excludeOutboundPorts: "7950"}
    spec:
      containers:
        - name: revokd
          image: revokd
          args: [gateway, --issuer, "https://id.example"]
          envFrom: [{secretRef: {name: revokd-url}}]
