//go:build long

package helm_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/gobuild"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/kubelab"
)

// TestHelmSettings takes over an installation of the last release, exposes it, grows it and goes back.
func TestHelmSettings(t *testing.T) {
	h := helmStory{kubelab.NewKube(t, "kubernetes.md", gobuild.Root(t))}
	h.LoadImage("registry.example/revokd:1", kubelab.LastRelease(t))
	h.LoadImage("registry.example/revokd:2", gobuild.Root(t))

	h.takeOverSmallPods()
	h.useFullNames()
	h.receiveLogouts()
	h.goBack()
	h.overrideName()
}

const testNodes = "helm -n revokd test revokd"

// takeOverSmallPods shows that an upgrade refuses the former default of maxMemory for small pods, and fits them.
func (h helmStory) takeOverSmallPods() {
	harness.WritePublic(h.T, h.Dir+"/jwt.key", harness.ShopSecret)
	harness.WritePublic(h.T, h.Dir+"/revokd.yaml", `image: {repository: registry.example/revokd, tag: "1"}
jwt: {keyFiles: [jwt.key]}
minReadySeconds: 0
resources: {requests: {cpu: 50m, memory: 256Mi}, limits: {memory: 0.5Gi}}
extraEnv: [{name: REVOKD_TLS_HOST, value: revokd.shop.example}]
`)
	h.Sh(h.Block("Install", 1))
	former := harness.TreeOf(h.T, harness.CommitOf(h.T, "0.9")) // --reuse-values keeps its default through all upgrades
	h.Sh("helm -n revokd install revokd " + former + "/deploy/helm/revokd -f revokd.yaml --wait")
	h.Sh(kubelab.InNode(0) + "logout " + h.Revoked)

	const (
		reuseValues = "helm -n revokd upgrade revokd deploy/helm/revokd --reuse-values --wait"
		maxMemory   = "kubectl -n revokd get pods revokd-{0,1,2} " +
			`-o jsonpath='{..env[?(@.name=="REVOKD_MAX_MEMORY")].value}'`
	)
	h.Fails(reuseValues, "set maxMemory=auto")
	h.Prints(maxMemory, "^1GiB 1GiB 1GiB$")
	h.ExpectRevoked(3)

	h.Edit("revokd.yaml", "0.5Gi}}", "256Mi}}")
	h.Edit("revokd.yaml", `"1"}`, `"2"}`)
	h.Sh(h.Block("Upgrade", 0))
	h.Prints(maxMemory, "^$")
	h.AwaitNodes(3)
}

// useFullNames calls the nodes with curl, which verifies host names as the libraries do, and also at a node port.
func (h helmStory) useFullNames() {
	const curl = "curl -fsS --cacert <(revokd secret ca --cluster-secret-file cluster.secret) "
	for _, service := range []string{"revokd-api", "revokd", "revokd-0.revokd", "revokd-2.revokd"} {
		for _, domain := range []string{".revokd.svc", ".revokd.svc.cluster.local"} {
			h.Await(curl + "https://" + service + domain + ":7950/healthz")
		}
	}

	h.Sh(startNodes + " --set service.type=NodePort,service.nodePort=30950,service.port=443")
	h.Await(curl + "--connect-to ::" + h.Field("pod revokd-0", "{.status.hostIP}") +
		":30950 https://revokd.shop.example/healthz")
	h.BackUp("other-port")
}

// receiveLogouts sends a provider's logout through the page's Ingress. The cluster does not enforce the NetworkPolicy.
func (h helmStory) receiveLogouts() {
	const heading = "Receive a provider's logouts"
	h.Sh(h.Testdata + `/traefik
		openssl req -x509 -newkey rsa:2048 -nodes -keyout shop.key -out shop.crt -subj /CN=shop.example \
			-addext subjectAltName=DNS:shop.example
		kubectl -n revokd create secret tls shop-tls --cert shop.crt --key shop.key`)
	h.Sh(h.Block(heading, 0))
	h.Sh(h.Block(heading, 1))
	h.Sh(h.Block("Upgrade", 0))
	h.Prints("kubectl get -o name namespaces -l "+
		h.Selector("networkpolicy revokd", "ingress[2].from[0].namespaceSelector"), "^namespace/traefik$")

	now := time.Now().Unix()
	claims := fmt.Sprintf(`"sub":"bob","sid":"s1","iat":%d,"exp":%d`, now, now+600)
	check := kubelab.InNode(1) + "check --freshness now " + harness.SignHS256(harness.ShopSecret, "{"+claims+"}")
	logout := harness.SignHS256(harness.ShopSecret,
		`{"jti":"l1","events":{"http://schemas.openid.net/event/backchannel-logout":{}},`+claims+"}")

	const curl = "curl -fsS --cacert shop.crt --connect-to ::127.0.0.1:8443 https://shop.example"
	h.Prints(check, "^active")
	h.Await(curl + "/logout/backchannel -d logout_token=" + logout)
	h.Fails(check, "^revoked")
	h.Fails(curl+"/readyz", "404")
}

// goBack returns from five nodes to three twice: with a rollback that forgets the voters, and in the page's order.
func (h helmStory) goBack() {
	grow := func() {
		h.Sh(startNodes + " --set replicas=5")
		h.AwaitNodes(5)
		h.Sh(h.Block("Grow", 0))
	}
	removeVoters := h.Block("Go back to three nodes", 0)
	expectThree := func() {
		h.Prints(kubelab.InNode(0)+"voters", ": revokd-0, revokd-1, revokd-2;")
		h.Sh(testNodes)
		h.ExpectRevoked(3)
	}

	grow()
	h.Sh("helm -n revokd rollback revokd --wait")
	h.AwaitNodes(3)
	h.Await(kubelab.InNode(0) + "health 2>&1 | grep 'one more failure loses the quorum'")
	h.Fails(testNodes, "revokd-test-0.*[fF]ailed")
	h.Sh(removeVoters)
	expectThree()

	grow()
	h.Sh(removeVoters)
	h.Sh(h.Block("Upgrade", 0))
	h.AwaitNodes(3)
	expectThree()
}

// overrideName shows that fullnameOverride names a new release, and cannot rename one that exists.
func (h helmStory) overrideName() {
	const refusal = "fullnameOverride cannot change"
	h.Fails(startNodes+" --set fullnameOverride=denylist", refusal)
	h.Sh(startNodes + " --set fullnameOverride=revokd")

	const second = "helm -n revokd upgrade --install shop deploy/helm/revokd -f revokd.yaml --wait " +
		"--set existingSecret=other,backup.enabled=false"
	h.Sh(`kubectl -n revokd create secret generic other --from-file cluster.secret=<(revokd secret new) \
		--from-file jwt.key`)
	h.Sh(second + ",fullnameOverride=denylist")
	h.Prints("helm -n revokd test shop", "denylist-test-0")
	h.Fails(second, refusal)
}
