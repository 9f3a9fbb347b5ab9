# An application with revokd sidecar in its pod: docs/operations/kustomize.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: default
resources:
  - deployment.yaml
images:
  - {name: revokd, newName: revokd, newTag: latest}
  - {name: app, newName: app, newTag: latest}
# The name gets a suffix from the content, so a new URL replaces the pods.
secretGenerator:
  - name: revokd-sidecar
    files:
      - revokd.url
      - issuers.json
      # - jwt.key # each file that issuers.json names
