# One eviction at a time: two of three are a quorum. A rollout ignores this budget.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: revokd}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow # or a drain would hang while there is no quorum
  selector: {matchLabels: {app.kubernetes.io/name: revokd}}
