# No two values are equal, and some would change their meaning in YAML without quotes.
image: {pullPolicy: Always}
imagePullSecrets: [{name: pull}]
existingSecret: "123"
jwt: {issuer: "https://id.example/a: #b,c}", tokenLifetime: 30d}
maxMemory: 3GiB
resources: {limits: {memory: 5Gi}}
jobResources: {limits: {memory: 6Gi}}
persistence: {size: 12Gi, storageClass: "1e3"}
backup: {schedule: "*/5 * * * *", size: 13Gi, storageClass: "null", activeDeadlineSeconds: 1000000}
extraEnv: [{name: REVOKD_LOG_FORMAT, value: text}]
extraVolumes: [{name: ca, configMap: {name: private-ca}}]
extraVolumeMounts: [{name: ca, mountPath: /ca}]
extraContainers: [{name: shipper, image: "shipper:1"}]
commonLabels: {team: "007"}
commonAnnotations: {note: "{{ .Release.Name }}: \"a\"\n<b> ü"}
podLabels: {mesh: "false"}
podAnnotations: {port: "9000"}
serviceAnnotations: {internal: "yes"}
podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}
securityContext: {procMount: Default}
nodeSelector: {pool: "1"}
tolerations: [{key: dedicated, operator: Exists}]
priorityClassName: critical
affinity: {podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: hall}]}}
topologySpreadConstraints: [{maxSkew: 17, topologyKey: rack, whenUnsatisfiable: DoNotSchedule}]
minReadySeconds: 45
networkPolicy: {extraIngress: [{ports: [{port: 6379}]}], extraEgress: [{ports: [{port: 8443}]}]}
monitoring: {enabled: true, existingSecret: "456", labels: {release: stack}, interval: 20s}
