# A patch that adds a sidecar to an application's Deployment: docs/operations/kubernetes.md.
spec:
  template:
    metadata:
      labels: {revokd.dev/client: "true"} # the NetworkPolicy of the nodes lets it in
    spec:
      initContainers:
        - name: revokd
          image: registry.example/revokd:1
          restartPolicy: Always # it starts before the application, and stops after it
          args: [sidecar]
          env:
            - {name: REVOKD_API_ADDR, value: "127.0.0.1:7950"}
            - {name: REVOKD_METRICS_ADDR, value: ":7951"} # nobody can check or revoke there
            - {name: REVOKD_URL_FILE, value: /secrets/revokd.url}
            # As for the nodes: this, REVOKD_ISSUER, REVOKD_JWKS_URL, REVOKD_ISSUERS or REVOKD_NO_ISSUER.
            - {name: REVOKD_JWT_SECRET_FILE, value: /secrets/jwt.key}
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
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
          volumeMounts:
            - {name: revokd-sidecar, mountPath: /secrets, readOnly: true}
      volumes:
        - {name: revokd-sidecar, secret: {secretName: revokd-sidecar}}
