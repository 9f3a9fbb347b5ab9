//go:build long

package deploy_test

import (
	"fmt"
	"strings"
)

// This file has what the tests of the chart and of the Kustomize files both ask of the nodes.

// inNode begins a command in the pod of a node.
func inNode(i int) string { return fmt.Sprintf("kubectl -n revokd exec revokd-%d -- revokd ", i) }

// field returns what a JSONPath template selects from objects.
func (k *kube) field(objects, path string) string {
	k.Helper()
	return k.sh("kubectl -n revokd get " + objects + " -o jsonpath='" + path + "'")
}

// volume returns the directory of a claim on the worker.
func (k *kube) volume(claim string) string {
	return "/run/volumes/" + k.field("pvc "+claim, "{.spec.volumeName}")
}

// awaitNodes waits until n nodes are healthy, and DNS has their addresses.
func (k *kube) awaitNodes(n int) {
	k.Helper()
	for i := range n {
		k.await(inNode(i) + fmt.Sprintf("health --addr https://revokd-%d.revokd.revokd.svc:7950", i))
	}
	k.sh(fmt.Sprintf("kubectl -n revokd wait --for jsonpath={.status.availableReplicas}=%d --timeout 3m sts/revokd", n))
}

// expectRevoked checks that each of n nodes rejects the revoked token.
func (k *kube) expectRevoked(n int) {
	k.Helper()
	for i := range n {
		k.fails(inNode(i)+"check "+k.revoked, "^revoked")
	}
}

// expectNoNodes checks that no node runs or is about to.
func (k *kube) expectNoNodes() {
	k.Helper()
	k.prints("kubectl -n revokd get statefulset revokd -o jsonpath={.spec.replicas}", "^0$")
	k.prints("kubectl -n revokd get pods revokd-{0,1,2} --ignore-not-found", "^$")
}

// backUp runs the nightly job now.
func (k *kube) backUp(name string) {
	k.Helper()
	k.sh("kubectl -n revokd create job --from cronjob/revokd-backup " + name)
	k.sh("kubectl -n revokd wait --for condition=complete --timeout 3m job/" + name)
}

// scrapeNodes reads the metrics of three nodes as the ServiceMonitor says.
func (k *kube) scrapeNodes() {
	k.Helper()
	const monitor = "servicemonitor revokd"
	endpoint := func(path string) string { return k.field(monitor, "{.spec.endpoints[0]."+path+"}") }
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

	slices := "endpointslices -l " + k.selector(monitor, "selector")
	port := k.field(slices, `{..ports[?(@.name=="`+endpoint("port")+`")].port}`)
	addrs := strings.Fields(k.field(slices, "{..addresses[0]}"))
	if len(addrs) != 3 {
		k.Fatalf("the ServiceMonitor finds %q, want three nodes", addrs)
	}
	for _, addr := range addrs { // a new credential takes its time to reach the pods
		k.await(curl + " --connect-to ::" + addr + ":" + port + " | grep -x 'revokd_ready 1'")
	}
	k.prints("kubectl -n revokd get prometheusrule revokd -o yaml", "RevokdDown")
}

// scrapeSidecar reads the metrics of a sidecar as the PodMonitor says. Its API must not be reachable from there.
func (k *kube) scrapeSidecar() {
	k.Helper()
	const monitor = "-n default podmonitor revokd-sidecar"
	pods := "-n default pods -l " + k.selector(monitor, "selector")
	name := k.field(monitor, "{.spec.podMetricsEndpoints[0].port}")
	host := "http://" + k.field(pods, "{.items[0].status.podIP}")
	port := k.field(pods, `{.items[0].spec..ports[?(@.name=="`+name+`")].containerPort}`)

	k.prints("curl -fsS "+host+":"+port+"/metrics", "\nrevokd_sidecar_writes_failed_total ")
	k.fails("curl -fsS --json {} "+host+":"+port+"/revokd.v1.RevocationService/Block", "404")
	k.fails("curl -fsS "+host+":7950/healthz", "Failed to connect")
}

// selector returns a label selector in the spec of an object, as kubectl takes it.
func (k *kube) selector(object, name string) string {
	k.Helper()
	labels := k.field(object, "{.spec."+name+".matchLabels}")
	return strings.NewReplacer(`"`, "", "{", "", "}", "", ":", "=").Replace(labels)
}
