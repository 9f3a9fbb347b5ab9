# Every night a backup of one node, of which the newest seven are kept. They are of no use without
# cluster.secret or fingerprint.key: keep a copy of that elsewhere.
apiVersion: batch/v1
kind: CronJob
metadata: {name: revokd-backup}
spec:
  schedule: "17 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      activeDeadlineSeconds: 3600 # a job that hangs would keep all later ones from starting
      template:
        metadata: {labels: {revokd.dev/client: "true"}} # the network policy lets it in
        spec:
          restartPolicy: OnFailure
          serviceAccountName: revokd
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: backup
              image: revokd
              imagePullPolicy: IfNotPresent
              args:
                - backup
                - /backup
                - --keep=7
                - --addr=https://revokd-api:7950
              resources:
                requests: {cpu: 100m, memory: 128Mi}
                limits: {memory: 1Gi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: backup, mountPath: /backup}
                - {name: secrets, mountPath: /secrets, readOnly: true}
          volumes:
            - name: backup
              persistentVolumeClaim: {claimName: revokd-backup}
            - name: secrets
              secret: {secretName: revokd, defaultMode: 0440}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: revokd-backup}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 10Gi}}
