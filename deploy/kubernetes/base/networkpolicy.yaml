# The API for pods with the label revokd.dev/client, the gossip for nodes; out to the nodes, to port
# 53 for DNS and, for keys of issuers, to port 443. A receiver of traces needs a rule of its own.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: revokd}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: revokd}}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - {podSelector: {matchLabels: {app.kubernetes.io/name: revokd}}}
      ports:
        - {port: 7950, protocol: TCP}
        - {port: 7956, protocol: TCP}
        - {port: 7956, protocol: UDP}
    - from:
        - namespaceSelector: {}
          podSelector: {matchLabels: {revokd.dev/client: "true"}}
      ports:
        - {port: 7950, protocol: TCP}
  egress:
    - to:
        - {podSelector: {matchLabels: {app.kubernetes.io/name: revokd}}}
      ports:
        - {port: 7950, protocol: TCP}
        - {port: 7956, protocol: TCP}
        - {port: 7956, protocol: UDP}
    # DNS wherever it is: with NodeLocal DNSCache, and on GKE, it has an address of the node and no
    # pod that a selector could find.
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
    - ports:
        - {port: 443, protocol: TCP}
