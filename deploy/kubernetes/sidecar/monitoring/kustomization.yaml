# With the Prometheus Operator: docs/operations/kustomize.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: default
resources:
  - podmonitor.yaml
  # Only if a NetworkPolicy already limits who reaches the application. As the first one, it would
  # block all other traffic to its pods.
  # - networkpolicy.yaml
