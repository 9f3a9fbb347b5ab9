//go:build long

package kubelab

import (
	"fmt"
	"strings"
)

// InNode returns the start of a command line that runs revokd in the pod of node i.
func InNode(i int) string { return fmt.Sprintf("kubectl -n revokd exec revokd-%d -- revokd ", i) }

// Field returns what a JSONPath template selects from objects.
func (k *Kube) Field(objects, path string) string {
	k.Helper()
	return k.Sh("kubectl -n revokd get " + objects + " -o jsonpath='" + path + "'")
}

// Volume returns the directory of a PersistentVolumeClaim on the worker.
func (k *Kube) Volume(claim string) string {
	return "/run/volumes/" + k.Field("pvc "+claim, "{.spec.volumeName}")
}

// AwaitNodes waits until n nodes are healthy, and DNS has their addresses.
func (k *Kube) AwaitNodes(n int) {
	k.Helper()
	for i := range n {
		k.Await(InNode(i) + fmt.Sprintf("health --addr https://revokd-%d.revokd.revokd.svc:7950", i))
	}
	k.Sh(fmt.Sprintf("kubectl -n revokd wait --for jsonpath={.status.availableReplicas}=%d --timeout 3m sts/revokd", n))
}

// ExpectRevoked checks that each of n nodes rejects the revoked token.
func (k *Kube) ExpectRevoked(n int) {
	k.Helper()
	for i := range n {
		k.Fails(InNode(i)+"check "+k.Revoked, "^revoked")
	}
}

// ExpectNoNodes checks that no node runs or is about to.
func (k *Kube) ExpectNoNodes() {
	k.Helper()
	k.Prints("kubectl -n revokd get statefulset revokd -o jsonpath={.spec.replicas}", "^0$")
	k.Prints("kubectl -n revokd get pods revokd-{0,1,2} --ignore-not-found", "^$")
}

// BackUp runs the nightly job now.
func (k *Kube) BackUp(name string) {
	k.Helper()
	k.Sh("kubectl -n revokd create job --from cronjob/revokd-backup " + name)
	k.Sh("kubectl -n revokd wait --for condition=complete --timeout 3m job/" + name)
}

// ScrapeNodes reads the metrics of three nodes as the ServiceMonitor says.
func (k *Kube) ScrapeNodes() {
	k.Helper()
	const monitor = "servicemonitor revokd"
	endpoint := func(path string) string { return k.Field(monitor, "{.spec.endpoints[0]."+path+"}") }
	secret := func(path string) string {
		return fmt.Sprintf("kubectl -n revokd get secret %s --template '{{index .data %q | base64decode}}'",
			endpoint(path+".name"), endpoint(path+".key"))
	}

	curl := "curl -fsS --cacert <(" + secret("tlsConfig.ca.secret") + ")"
	if endpoint("authorization") != "" {
		curl += " --oauth2-bearer $(" + secret("authorization.credentials") + ")"
	} else {
		curl += " --cert <(" + secret("tlsConfig.cert.secret") + ") --key <(" + secret("tlsConfig.keySecret") + ")"
	}
	curl += " " + endpoint("scheme") + "://" + endpoint("tlsConfig.serverName") + "/metrics"

	slices := "endpointslices -l " + k.Selector(monitor, "selector")
	port := k.Field(slices, `{..ports[?(@.name=="`+endpoint("port")+`")].port}`)
	addrs := strings.Fields(k.Field(slices, "{..addresses[0]}"))
	if len(addrs) != 3 {
		k.Fatalf("the ServiceMonitor finds %q, want three nodes", addrs)
	}
	for _, addr := range addrs { // a new credential takes its time to reach the pods
		k.Await(curl + " --connect-to ::" + addr + ":" + port + " | grep -x 'revokd_ready 1'")
	}
	k.Prints("kubectl -n revokd get prometheusrule revokd -o yaml", "RevokdDown")
}

// ScrapeSidecar reads the metrics of a sidecar as the PodMonitor says. Its API must not be reachable from there.
func (k *Kube) ScrapeSidecar() {
	k.Helper()
	const monitor = "-n default podmonitor revokd-sidecar"
	pods := "-n default pods -l " + k.Selector(monitor, "selector")
	name := k.Field(monitor, "{.spec.podMetricsEndpoints[0].port}")
	host := "http://" + k.Field(pods, "{.items[0].status.podIP}")
	port := k.Field(pods, `{.items[0].spec..ports[?(@.name=="`+name+`")].containerPort}`)

	k.Prints("curl -fsS "+host+":"+port+"/metrics", "\nrevokd_sidecar_writes_failed_total ")
	k.Fails("curl -fsS --json {} "+host+":"+port+"/revokd.v1.RevocationService/Block", "404")
	k.Fails("curl -fsS "+host+":7950/healthz", "Failed to connect")
}

// Selector returns a label selector in the spec of an object, as kubectl takes it.
func (k *Kube) Selector(object, name string) string {
	k.Helper()
	labels := k.Field(object, "{.spec."+name+".matchLabels}")
	return strings.NewReplacer(`"`, "", "{", "", "}", "", ":", "=").Replace(labels)
}
