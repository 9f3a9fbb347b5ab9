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
      # If the pod's label revokd.dev/release names a release of the chart, only that one's rules watch the sidecar.
      relabelings:
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_label_revokd_dev_release]
          targetLabel: revokd_release
        # A label holds at most 63 characters. For a longer value, use the annotation of the same name.
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_annotation_revokd_dev_release]
          regex: (.+)
          targetLabel: revokd_release
