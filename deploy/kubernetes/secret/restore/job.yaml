# After the loss of all nodes: the newest backup becomes the data of revokd-0.
# docs/operations/kustomize.md has the steps.
apiVersion: batch/v1
kind: Job
metadata: {name: revokd-restore, namespace: revokd}
spec:
  activeDeadlineSeconds: 3600
  ttlSecondsAfterFinished: 3600
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: restore
          image: revokd
          imagePullPolicy: IfNotPresent
          args:
            - restore
            - /backup
            - --node-name=revokd-0
            - --data-dir=/data
            - --cluster-secret-file=/secrets/cluster.secret
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: backup, mountPath: /backup, readOnly: true}
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /secrets, readOnly: true}
      volumes:
        - name: backup
          persistentVolumeClaim: {claimName: revokd-backup}
        - name: data
          persistentVolumeClaim: {claimName: data-revokd-0}
        - name: secrets
          secret: {secretName: revokd, defaultMode: 0440}
---
# As the StatefulSet would make it.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data-revokd-0, namespace: revokd, labels: {app.kubernetes.io/name: revokd}}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 10Gi}}
