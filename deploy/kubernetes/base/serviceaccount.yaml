# The nodes ask nothing of Kubernetes.
apiVersion: v1
kind: ServiceAccount
metadata: {name: revokd}
automountServiceAccountToken: false
