//go:build long

package kustomize_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/shared/transport/nodeurl"
	"github.com/revokd/revokd/internal/testkit/gobuild"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/kubelab"
)

// withCertificates is a heading in deploy/kubernetes/README.md.
const withCertificates = "With certificates"

// kustomizeStory follows docs/operations/kustomize.md on a real kubelet.
type kustomizeStory struct{ *kubelab.Kube }

// TestKustomizeSecret installs the last release with a cluster secret and upgrades it. Then it monitors, grows,
// restores and uninstalls the cluster, while an application uses it.
func TestKustomizeSecret(t *testing.T) {
	k := newKustomizeStory(t, kubelab.LastRelease(t), "secret")
	k.Sh(k.Block("Install", 0))
	k.AwaitNodes(3)
	k.Sh(k.Block("Commands", 0) + "revokd logout " + k.Revoked + "; kill $!")
	k.Sh(kubelab.BlockOf(t, "kubernetes.md", "Connect applications", 0))
	k.Sh(k.Block("A sidecar", 0))
	k.StartApp("app", harness.ShopSecret)

	harness.MustRun(t, "cp", "-r", "../../deploy", k.Home)
	k.configure()
	k.LoadImage("revokd:next", gobuild.Root(t))
	k.Edit("kustomization.yaml", "newTag: latest", "newTag: next")
	k.Sh(k.Block("Rolling updates", 0))
	k.Prints("kubectl -n revokd get pod revokd-0 -o jsonpath={..readinessProbe.httpGet.path}", "fallback")
	k.CheckApps("upgrade")
	k.Sh(k.Block("A sidecar", 0))
	k.StartApp("app", harness.ShopSecret)

	k.monitor()
	k.Sh(k.Block("An issuer on another port", 0))
	k.Prints("kubectl -n revokd get pods -l "+k.Selector("networkpolicy revokd-issuer", "podSelector"), "revokd-0")
	k.Sh(k.Block("Install", 1) + "kubectl -n revokd wait --for condition=complete --timeout 3m job/first-backup")

	k.Edit("kustomization.yaml", "count: 3", "count: 5")
	k.Sh(k.Block("Rolling updates", 0) + kubelab.BlockOf(t, "kubernetes.md", "Grow", 0))
	k.Prints(kubelab.InNode(0)+"voters", "revokd-2, revokd-3, revokd-4")
	k.CheckApps("five nodes")

	k.restoreTwice()
	k.Sh(k.Block("Uninstall", 0))
	k.Prints("kubectl -n revokd get secret/revokd pvc/{revokd-backup,data-revokd-0} -o jsonpath={..deletionTimestamp}",
		"^$")
}

func (k kustomizeStory) monitor() {
	k.Sh(k.Block("Monitoring", 0))
	k.Sh(k.Block("Monitoring", 1))
	k.ScrapeNodes()
	k.ScrapeSidecar()

	// As the first policy of the application's pods, it would block their traffic.
	const policy = "-n default networkpolicy revokd-sidecar"
	k.Fails("kubectl get "+policy, "NotFound")
	k.Edit("../sidecar/monitoring/kustomization.yaml", "# - networkpolicy", "- networkpolicy")
	k.Sh(k.Block("Monitoring", 1))
	k.Prints("kubectl get pods -o jsonpath={..containerPort} -l "+k.Selector(policy, "podSelector"),
		"^"+k.Field(policy, "{..port}")+"$")
}

// restoreTwice restores the cluster twice. In between, a restore job never starts: the commands must not mistake the
// completed job of the first restore for it.
func (k kustomizeStory) restoreTwice() {
	restore := k.Block("All nodes are lost", 0)
	k.Edit("kustomization.yaml", "count: 5", "count: 3")
	k.restore()

	k.Edit("restore/job.yaml", "claimName: revokd-backup", "claimName: missing")
	k.Fails(strings.Replace(restore, "10m", "5s", 1), "timed out")
	k.ExpectNoNodes()
	k.Await("kubectl get pods -o jsonpath={..initContainerStatuses[0].ready} | grep -x false")

	k.Edit("restore/job.yaml", "claimName: missing", "claimName: revokd-backup")
	k.restore()
	k.CheckApps("restores", kubelab.FailedChecks, kubelab.FailedLogouts)
}

func (k kustomizeStory) restore() {
	k.Sh(k.Block("All nodes are lost", 0))
	for i := range 3 {
		k.Await(kubelab.InNode(i) + "health")
	}
	k.ExpectRevoked(3)
}

// TestKustomizeCertificates installs, monitors and restores a cluster with certificates.
func TestKustomizeCertificates(t *testing.T) {
	k := installWithCertificates(t)
	k.Sh(k.overlayBlock(withCertificates, 2))
	k.ScrapeNodes()
	k.BackUp("nightly")

	// Rotations leave key files in the data directory. The kubelet may make them writable for the group.
	k.Sh(k.overlayBlock(withCertificates, 1) + "revokd keys install; revokd keys fingerprint add; kill $!")
	volume := k.Volume("data-revokd-0")
	k.Sh("chgrp root " + volume + "; kubectl -n revokd delete pod revokd-0")
	k.Await(kubelab.InNode(0) + "health")
	k.Prints("stat -c %a "+volume+"/revokd-0/{gossip.keys,fingerprint.ring}", "^660\n660$")

	// No rollout begins while a node is unhealthy.
	k.Sh("fsfreeze --freeze " + volume + "; REVOKD_URL_FILE=cluster/app/revokd.url revokd block --user bob")
	k.Await(kubelab.InNode(0) + "health 2>&1 | grep 'the disk hangs'")
	k.Fails(k.Block("Rolling updates", 0), "the disk hangs")
	k.Sh("fsfreeze --unfreeze " + volume)

	k.restore()
}

func installWithCertificates(t *testing.T) kustomizeStory {
	k := newKustomizeStory(t, gobuild.Root(t), "")
	k.Sh(k.overlayBlock(withCertificates, 0))
	k.AwaitNodes(3)
	k.Sh(k.overlayBlock(withCertificates, 1) + "revokd logout " + k.Revoked + "; kill $!")
	k.expectURL("cluster/app/revokd.url")
	return k
}

// expectURL checks that the URL in a file names the three pods, and that its CA and token work with each of them and
// with the Service, which older URLs name.
func (k kustomizeStory) expectURL(file string) {
	k.Helper()
	const domain = ".revokd.revokd.svc:7950"
	pods := []string{"revokd-0" + domain, "revokd-1" + domain, "revokd-2" + domain}
	u, err := nodeurl.ReadFile(k.Dir + "/" + file)
	if err != nil || !slices.Equal(u.Addrs, pods) {
		k.Fatalf("%s is %v, %v; want %q", file, u, err, pods)
	}

	k.AwaitNodes(3)
	for _, addr := range append(pods, "revokd-api.revokd.svc:7950") {
		u.Addrs = []string{addr}
		k.Sh("REVOKD_URL='" + u.Secret() + "' revokd block --user carol")
	}
}

// newKustomizeStory takes the files and the image of a source tree. Commands run in the directory of an overlay.
func newKustomizeStory(t *testing.T, tree, overlay string) kustomizeStory {
	k := kustomizeStory{kubelab.NewKube(t, "kustomize.md", tree)}
	k.Dir += "/deploy/kubernetes/" + overlay
	k.LoadImage("revokd:latest", tree)
	k.configure()
	return k
}

// configure adds the issuers and their key to all overlays, and lets five nodes fit on the worker.
func (k kustomizeStory) configure() {
	k.Sh(`cd ~/deploy/kubernetes
		echo '` + harness.ShopSecret + `' | tee {.,secret,sidecar}/jwt.key
		echo '` + kubelab.IssuersWithKey + `' | tee {.,secret,sidecar}/issuers.json
		sed -i '/- issuers.json/a\      - jwt.key' {.,secret,sidecar}/kustomization.yaml
		sed -i 's/app, newTag: latest/app, newTag: "1"/' sidecar/kustomization.yaml
		sed -i 's/cpu: 500m, memory: 2Gi/cpu: 50m, memory: 1Gi/' base/statefulset.yaml`)
}

// overlayBlock is [kubelab.Kube.Block] for the page of the overlay with certificates.
func (k kustomizeStory) overlayBlock(heading string, index int) string {
	k.Helper()
	return kubelab.BlockOf(k.T, "../../deploy/kubernetes/README.md", heading, index)
}
