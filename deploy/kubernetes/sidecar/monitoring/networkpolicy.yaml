# Lets the pods that the operator makes reach the sidecar's metrics. Read kustomization.yaml first.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: revokd-sidecar}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: app}}
  policyTypes: [Ingress]
  ingress:
    - from:
        - namespaceSelector: {}
          podSelector: {matchLabels: {app.kubernetes.io/name: prometheus}}
      ports:
        - {port: 7951, protocol: TCP}
