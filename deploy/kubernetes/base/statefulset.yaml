apiVersion: apps/v1
kind: StatefulSet
metadata: {name: revokd}
spec:
  serviceName: revokd
  # All at once: the first list of voters needs all of them, and after a cold start each needs
  # another to become ready.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  # A new pod has a new address, and DNS caches may keep the old one for 30 s. A faster rollout could
  # leave clients with three stale addresses.
  minReadySeconds: 30
  selector: {matchLabels: {app.kubernetes.io/name: revokd}}
  template:
    metadata: {labels: {app.kubernetes.io/name: revokd}}
    spec:
      serviceAccountName: revokd
      automountServiceAccountToken: false
      # Variables such as REVOKD_PORT for each service would look like settings.
      enableServiceLinks: false
      # More than REVOKD_SHUTDOWN_DELAY, 6 s for calls under way, the disk and the good-bye.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          # Preferred: with fewer than three workers two nodes share one, and the cluster stands the
          # loss of fewer machines.
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: {matchLabels: {app.kubernetes.io/name: revokd}}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app.kubernetes.io/name: revokd}}
      containers:
        - name: revokd
          image: revokd
          imagePullPolicy: IfNotPresent # the tag latest would mean Always
          args:
            - agent
            - "--gossip-addr=[$(POD_IP)]:7956"
          # The others are where commands find them too: kubectl -n revokd exec revokd-0 -- revokd members
          env:
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: REVOKD_NODE_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: REVOKD_DATA_DIR, value: /data}
            - {name: REVOKD_API_ADDR, value: "0.0.0.0:7950"}
            - {name: REVOKD_API_ADVERTISE, value: "$(REVOKD_NODE_NAME).revokd.$(POD_NAMESPACE).svc:7950"}
            - {name: REVOKD_JOIN, value: "dns+revokd.$(POD_NAMESPACE).svc:7956"}
            # A new cluster needs all of these, so pods with empty volumes cannot form one while another is down.
            - {name: REVOKD_FIRST_VOTERS, value: "revokd-0,revokd-1,revokd-2"}
            - {name: REVOKD_ISSUERS, value: /secrets/issuers.json}
            - {name: REVOKD_SHUTDOWN_DELAY, value: 5s}
            - {name: REVOKD_LOG_FORMAT, value: json}
          ports:
            - {name: api, containerPort: 7950}
            - {name: gossip, containerPort: 7956}
            - {name: gossip-udp, containerPort: 7956, protocol: UDP}
          # Alive is not ready: a node that waits for others must not be restarted for that. Reading
          # a large journal takes its time.
          startupProbe:
            httpGet: {path: /healthz, port: api, scheme: HTTPS}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /healthz, port: api, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Clients of revokd-api leave a partitioned node only once this has failed. A Service has no fallback,
          # so a node with a failed disk stays in it while no other node is ready.
          readinessProbe:
            httpGet: {path: "/readyz?fallback=true", port: api, scheme: HTTPS}
            periodSeconds: 1
            timeoutSeconds: 2
            failureThreshold: 1
          # Records may take three quarters of the memory limit: see docs/operations/sizing.md.
          resources:
            requests: {cpu: 500m, memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /secrets, readOnly: true}
      volumes:
        - name: secrets
          secret: {secretName: revokd, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        # Choose the size before the first apply: Kubernetes refuses a later change of this template.
        resources: {requests: {storage: 10Gi}}
