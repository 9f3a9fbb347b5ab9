# For kubectl apply -f: requests to the pods with the label are asked about. A RequestAuthentication for them needs
# forwardOriginalToken: true. Written from Istio's documentation, and not run.
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata:
  name: revokd
spec:
  hosts: [revokd.local]
  endpoints: [{address: 127.0.0.1}]
  ports: [{name: grpc, number: 7950, protocol: GRPC}]
  resolution: STATIC
---
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata:
  name: revokd
spec:
  selector: {matchLabels: {revokd.dev/client: "true"}}
  action: CUSTOM
  provider: {name: revokd}
  # A dead token must not be in the way on these routes. The renewal has to ask revokd itself. Identity providers
  # reach the nodes, and not these pods.
  rules: [{to: [{operation: {notPaths: [/login, /logout, /refresh]}}]}]
