# The alert rules, which ../monitoring and ../secret/monitoring share.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - prometheusrule.yaml
# If your Prometheus takes only rules with a label:
# labels: [{pairs: {release: prometheus}}]
