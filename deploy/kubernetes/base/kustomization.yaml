# What both ways share: ../secret with one cluster secret, and .. with certificates. It has no
# credentials, so do not apply it by itself.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - serviceaccount.yaml
  - services.yaml
  - statefulset.yaml
  - backup.yaml
  - poddisruptionbudget.yaml
  - networkpolicy.yaml
