# The nodes ask nothing of Kubernetes.
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "revokd.metadata" (dict "root" .) | nindent 2 }}
automountServiceAccountToken: false
