# With the Prometheus Operator: docs/operations/kustomize.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: revokd
resources:
  - servicemonitor.yaml
  - networkpolicy.yaml
  - ../../alerts
generatorOptions: {disableNameSuffixHash: true}
secretGenerator:
  - name: revokd-prometheus
    files:
      - prometheus/ca.crt
      - prometheus/token
