# Metrics of every node, ready or not. If your Prometheus takes only monitors with a label, such as
# release, add it here.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {name: revokd}
spec:
  selector: {matchLabels: {app.kubernetes.io/name: revokd}}
  endpoints:
    - port: api
      scheme: https
      interval: 15s
      tlsConfig:
        serverName: revokd-api.revokd.svc # in the certificate of each node
        ca: {secret: {name: revokd-prometheus, key: ca.crt}}
      authorization:
        credentials: {name: revokd-prometheus, key: token}
