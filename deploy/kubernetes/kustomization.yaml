# Three nodes with the certificates of revokd setup, and a daily backup. secret/ has the simpler way
# with one cluster secret. README.md has the commands, and the steps from here to there.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: revokd
resources:
  - base
patches:
  # - {path: secret/node.yaml, target: {kind: StatefulSet}} # step 1
  - {path: certificates/node.yaml, target: {kind: StatefulSet}} # step 2
  - {path: certificates/cluster.yaml, target: {kind: StatefulSet}} # step 3
  - {path: certificates/backup.yaml, target: {kind: CronJob}}
images:
  - {name: revokd, newName: revokd, newTag: latest}
replicas:
  - {name: revokd, count: 3}
generatorOptions:
  # The name stays when a certificate is renewed: the nodes see new files in their volume and take
  # them without a restart.
  disableNameSuffixHash: true
# What revokd setup has made. To keep secrets in another way, put Secrets of the same names and keys
# in the place of the generator.
secretGenerator:
  - name: revokd
    files:
      # - secret/cluster.secret # step 1
      - ca.crt=cluster/nodes/revokd-0/ca.crt
      - gossip.key=cluster/nodes/revokd-0/gossip.key
      - fingerprint.key=cluster/nodes/revokd-0/fingerprint.key
      - issuers.json=cluster/nodes/revokd-0/issuers.json
      - credentials.yaml=cluster/nodes/revokd-0/credentials.yaml
      - revokd-0.crt=cluster/nodes/revokd-0/revokd-0.crt
      - revokd-0.key=cluster/nodes/revokd-0/revokd-0.key
      - revokd-1.crt=cluster/nodes/revokd-1/revokd-1.crt
      - revokd-1.key=cluster/nodes/revokd-1/revokd-1.key
      - revokd-2.crt=cluster/nodes/revokd-2/revokd-2.crt
      - revokd-2.key=cluster/nodes/revokd-2/revokd-2.key
      # To grow into.
      - revokd-3.crt=cluster/nodes/revokd-3/revokd-3.crt
      - revokd-3.key=cluster/nodes/revokd-3/revokd-3.key
      - revokd-4.crt=cluster/nodes/revokd-4/revokd-4.crt
      - revokd-4.key=cluster/nodes/revokd-4/revokd-4.key
  - name: revokd-admin
    files:
      - cluster/admin/ca.crt
      - cluster/admin/admin.crt
      - cluster/admin/admin.key
