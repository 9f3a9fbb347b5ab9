{{- $name := include "revokd.name" . }}
{{- $selector := include "revokd.selector" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "revokd.metadata" (dict "root" .) | nindent 2 }}
spec:
  replicas: {{ if .Values.restore.from }}0{{ else }}{{ int .Values.replicas }}{{ end }}
  serviceName: {{ $name }}
  podManagementPolicy: Parallel # a node needs others to become ready
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: {{ int .Values.minReadySeconds }}
  selector: {matchLabels: {{ $selector }}}
  template:
    metadata: {{- include "revokd.podMetadata" (dict "root" . "component" "node") | nindent 6 }}
    spec:
      {{- include "revokd.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 60 # for REVOKD_SHUTDOWN_DELAY, the calls under way and the disk
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: {matchLabels: {{ $selector }}}
        {{- end }}
      topologySpreadConstraints:
        {{- range .Values.topologySpreadConstraints }}
        - {{ toJson . }}
        {{- else }}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {{ $selector }}}
        {{- end }}
      containers:
        - name: revokd
          {{- include "revokd.container" . | nindent 10 }}
          args: [agent, "--gossip-addr=[$(POD_IP)]:7956"]
          # The other settings are variables, so that the commands of kubectl exec find them too.
          env:
            {{- /* extraEnv replaces a variable of the same name, because server-side apply refuses duplicates. */}}
            {{- $replaced := dict }}
            {{- range .Values.extraEnv }}{{ $_ := set $replaced .name true }}{{ end }}
            {{- range include "revokd.settings" . | fromYamlArray }}
            {{- if not (hasKey $replaced .name) }}
            - {{ toJson . }}
            {{- end }}
            {{- end }}
            {{- /* In extraEnv, $(REVOKD_TLS_HOST) is the user's value, or else the name of the Service. */}}
            {{- $hosts := dict }}
            {{- $host := print (include "revokd.name" .) "-api.$(POD_NAMESPACE).svc" }}
            {{- range .Values.extraEnv }}
            {{- if eq .name "REVOKD_TLS_HOST" }}{{ $hosts = . }}{{ $host = "$(CHART_USER_TLS_HOST)" }}
            - {{ set (deepCopy .) "name" "CHART_USER_TLS_HOST" | toJson }}
            {{- else }}
            - {{ toJson . | replace "$(REVOKD_TLS_HOST)" $host }}
            {{- end }}
            {{- end }}
            {{- /* It comes last, because a variable can refer only to earlier ones. */}}
            {{- include "revokd.tlsHosts" (dict "root" . "extra" $hosts) | trim | nindent 12 }}
          ports:
            - {name: api, containerPort: 7950}
            - {name: gossip, containerPort: 7956}
            - {name: gossip-udp, containerPort: 7956, protocol: UDP}
          # A node that waits for others is alive, and must not be restarted.
          startupProbe:
            httpGet: {path: /healthz, port: api, scheme: HTTPS}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /healthz, port: api, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: "/readyz?fallback=true", port: api, scheme: HTTPS}
            periodSeconds: 1
            timeoutSeconds: 2
            failureThreshold: 1
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /secrets, readOnly: true}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
        {{- range .Values.extraContainers }}
        - {{ toJson . }}
        {{- end }}
      volumes:
        - {{ include "revokd.secretVolume" . }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  # Kubernetes refuses any change of this template, so it has no labels.
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {{- include "revokd.claim" .Values.persistence | nindent 8 }}
