# The names under which nodes find each other, and clients each pod. It has nodes that are not ready
# yet too: they become ready only by finding each other.
apiVersion: v1
kind: Service
metadata: {name: revokd, labels: {app.kubernetes.io/name: revokd}} # the label is for monitoring
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: revokd}
  ports:
    - {name: api, port: 7950, targetPort: api}
    - {name: gossip, port: 7956, targetPort: gossip}
    - {name: gossip-udp, port: 7956, targetPort: gossip-udp, protocol: UDP}
---
# For clients that take only one address: nodes that are ready.
apiVersion: v1
kind: Service
metadata: {name: revokd-api}
spec:
  sessionAffinity: ClientIP # a library forgets its verdicts when it meets another node
  selector: {app.kubernetes.io/name: revokd}
  ports:
    - {name: api, port: 7950, targetPort: api}
