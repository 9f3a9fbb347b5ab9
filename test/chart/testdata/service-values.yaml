service:
  type: LoadBalancer
  port: 443
  nodePort: 30950
  clusterIP: 10.96.0.50
  loadBalancerIP: 192.0.2.1
  loadBalancerClass: example.com/internal
  loadBalancerSourceRanges: [192.0.2.0/24]
  externalTrafficPolicy: Local
  sessionAffinity: None
  labels: {exposed: "true"}
