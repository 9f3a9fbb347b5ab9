# Three nodes with TLS and encrypted gossip from one Secret, and a daily backup.
# docs/operations/kustomize.md has the commands, and how to grow.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: revokd
resources:
  - ../base
patches:
  - {path: node.yaml, target: {kind: StatefulSet}}
  - {path: backup.yaml, target: {kind: CronJob}}
images:
  - {name: revokd, newName: revokd, newTag: latest}
replicas:
  - {name: revokd, count: 3}
generatorOptions:
  # The name stays when the cluster secret or the issuers change: the nodes see the new files in
  # their volume and take them without a restart.
  disableNameSuffixHash: true
# To keep secrets in another way, put a Secret of the same name and keys in the place of the generator.
secretGenerator:
  - name: revokd
    files:
      - cluster.secret
      - issuers.json
      # - jwt.key # each file that issuers.json names
