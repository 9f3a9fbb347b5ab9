# Metrics of every sidecar and gateway in this namespace that has the port revokd-metrics. If your
# Prometheus takes only monitors with a label, such as release, add it here.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {name: revokd-sidecar}
spec:
  selector: {matchLabels: {revokd.dev/client: "true"}}
  podMetricsEndpoints:
    - port: revokd-metrics
      interval: 15s
