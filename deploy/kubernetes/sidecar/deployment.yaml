apiVersion: apps/v1
kind: Deployment
metadata: {name: app}
spec:
  replicas: 2
  selector: {matchLabels: {app.kubernetes.io/name: app}}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: app
        revokd.dev/client: "true" # the network policy of the nodes lets it in
    spec:
      # Variables such as REVOKD_PORT for each service would look like settings.
      enableServiceLinks: false
      securityContext: {fsGroup: 65532} # so that the sidecar can read its Secret
      initContainers:
        # A native sidecar (Kubernetes 1.29): it starts before the application, and stops after it.
        - name: revokd
          image: revokd
          imagePullPolicy: IfNotPresent
          restartPolicy: Always
          args: [sidecar]
          # Settings in the environment, where the commands of kubectl exec find them too.
          env:
            - {name: REVOKD_API_ADDR, value: "127.0.0.1:7950"}
            - {name: REVOKD_METRICS_ADDR, value: ":7951"} # nobody can check or revoke there
            - {name: REVOKD_URL_FILE, value: /secrets/revokd.url}
            - {name: REVOKD_ISSUERS, value: /secrets/issuers.json}
            - {name: REVOKD_LOG_FORMAT, value: json}
          ports:
            - {name: revokd-metrics, containerPort: 7951}
          # The application starts when the sidecar has copied the revocations.
          startupProbe:
            httpGet: {path: /readyz, port: 7951}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 150
          readinessProbe:
            httpGet: {path: /readyz, port: 7951}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          # Alive is not ready: a restart during an outage of the nodes would lose the replica.
          livenessProbe:
            httpGet: {path: /healthz, port: 7951}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # It holds all revocations: see docs/operations/sizing.md.
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 2Gi}
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
          volumeMounts:
            - {name: revokd, mountPath: /secrets, readOnly: true}
      containers:
        # Your application. It finds revokd at http://127.0.0.1:7950, and needs no credential.
        - name: app
          image: app
          # What the Pod Security level restricted requires.
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532 # or the user of your image
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
      volumes:
        - name: revokd
          secret: {secretName: revokd-sidecar, defaultMode: 0440}
