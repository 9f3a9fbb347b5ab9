# For istioctl install -f: the mesh asks a revokd in the pod of each workload; see workload.yaml.
# Written from Istio's documentation, and not run.
apiVersion: install.istio.io/v1alpha1
kind: IstioOperator
spec:
  meshConfig:
    extensionProviders:
      - name: revokd
        envoyExtAuthzGrpc:
          service: revokd.local
          port: 7950
          timeout: 1s
          statusOnError: "503"
          failOpen: false # Istio cannot name the mode open, so a client could cause what counts as an outage
