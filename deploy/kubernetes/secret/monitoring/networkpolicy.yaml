# Lets in the pods that the operator makes.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: revokd-prometheus}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: revokd}}
  policyTypes: [Ingress]
  ingress:
    - from:
        - namespaceSelector: {}
          podSelector: {matchLabels: {app.kubernetes.io/name: prometheus}}
      ports:
        - {port: 7950, protocol: TCP}
