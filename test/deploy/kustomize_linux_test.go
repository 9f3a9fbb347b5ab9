//go:build long

package deploy_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/shared/transport/nodeurl"
	"github.com/revokd/revokd/internal/testkit/gobuild"
)

const (
	issuersWithKey   = `{"issuers":[{"issuer":"","secret_file":"jwt.key"}]}`
	withCertificates = "With certificates"
)

// kustomizeStory follows docs/operations/kustomize.md on a real kubelet.
type kustomizeStory struct{ *kube }

// TestKustomizeSecret installs the files and the image of the last release, and goes on with those of today.
func TestKustomizeSecret(t *testing.T) {
	k := newKustomizeStory(t, lastRelease(t), "secret")
	k.sh(k.block("Install", 0))
	k.awaitNodes(3)
	k.sh(k.block("Commands", 0) + "revokd logout " + k.revoked + "; kill $!")
	k.sh(blockOf(t, "kubernetes.md", "Connect applications", 0))
	k.sh(k.block("A sidecar", 0))
	k.startApp("app", shopSecret)

	mustRun(t, "cp", "-r", "../../deploy", k.home)
	k.configure()
	k.loadImage("revokd:next", gobuild.Root(t))
	k.edit("kustomization.yaml", "newTag: latest", "newTag: next")
	k.sh(k.block("Rolling updates", 0))
	k.prints("kubectl -n revokd get pod revokd-0 -o jsonpath={..readinessProbe.httpGet.path}", "fallback")
	k.judgeApps("upgrade")
	k.sh(k.block("A sidecar", 0))
	k.startApp("app", shopSecret)

	k.monitor()
	k.sh(k.block("An issuer on another port", 0))
	k.prints("kubectl -n revokd get pods -l "+k.selector("networkpolicy revokd-issuer", "podSelector"), "revokd-0")
	k.sh(k.block("Install", 1) + "kubectl -n revokd wait --for condition=complete --timeout 3m job/first-backup")

	k.edit("kustomization.yaml", "count: 3", "count: 5")
	k.sh(k.block("Rolling updates", 0) + blockOf(t, "kubernetes.md", "Grow", 0))
	k.prints(inNode(0)+"voters", "revokd-2, revokd-3, revokd-4")
	k.judgeApps("five nodes")

	k.restoreTwice()
	k.sh(k.block("Uninstall", 0))
	k.prints("kubectl -n revokd get secret/revokd pvc/{revokd-backup,data-revokd-0} -o jsonpath={..deletionTimestamp}",
		"^$")
}

func (k kustomizeStory) monitor() {
	k.sh(k.block("Monitoring", 0))
	k.sh(k.block("Monitoring", 1))
	k.scrapeNodes()
	k.scrapeSidecar()

	// As the first policy of the application's pods, it would block their traffic.
	const policy = "-n default networkpolicy revokd-sidecar"
	k.fails("kubectl get "+policy, "NotFound")
	k.edit("../sidecar/monitoring/kustomization.yaml", "# - networkpolicy", "- networkpolicy")
	k.sh(k.block("Monitoring", 1))
	k.prints("kubectl get pods -o jsonpath={..containerPort} -l "+k.selector(policy, "podSelector"),
		"^"+k.field(policy, "{..port}")+"$")
}

// restoreTwice has a job between the two restores that never starts, and must not pass for the completed one.
func (k kustomizeStory) restoreTwice() {
	restore := k.block("All nodes are lost", 0)
	k.edit("kustomization.yaml", "count: 5", "count: 3")
	k.restore()

	k.edit("restore/job.yaml", "claimName: revokd-backup", "claimName: missing")
	k.fails(strings.Replace(restore, "10m", "5s", 1), "timed out")
	k.expectNoNodes()
	k.await("kubectl get pods -o jsonpath={..initContainerStatuses[0].ready} | grep -x false")

	k.edit("restore/job.yaml", "claimName: missing", "claimName: revokd-backup")
	k.restore()
	k.judgeApps("restores", failedChecks, failedLogouts)
}

func (k kustomizeStory) restore() {
	k.sh(k.block("All nodes are lost", 0))
	for i := range 3 {
		k.await(inNode(i) + "health")
	}
	k.expectRevoked(3)
}

// TestKustomizeCertificates installs, monitors and restores a cluster with certificates.
func TestKustomizeCertificates(t *testing.T) {
	k := installWithCertificates(t)
	k.sh(k.overlayBlock(withCertificates, 2))
	k.scrapeNodes()
	k.backUp("nightly")

	// Rotations leave key files in the data directory. The kubelet may make them writable for the group.
	k.sh(k.overlayBlock(withCertificates, 1) + "revokd keys install; revokd keys fingerprint add; kill $!")
	volume := k.volume("data-revokd-0")
	k.sh("chgrp root " + volume + "; kubectl -n revokd delete pod revokd-0")
	k.await(inNode(0) + "health")
	k.prints("stat -c %a "+volume+"/revokd-0/{gossip.keys,fingerprint.ring}", "^660\n660$")

	// No rollout begins while a node is unhealthy.
	k.sh("fsfreeze --freeze " + volume + "; REVOKD_URL_FILE=cluster/app/revokd.url revokd block --user bob")
	k.await(inNode(0) + "health 2>&1 | grep 'the disk hangs'")
	k.fails(k.block("Rolling updates", 0), "the disk hangs")
	k.sh("fsfreeze --unfreeze " + volume)

	k.restore()
}

// TestNightlyKubernetesMigration moves a cluster from certificates to the secret, while an application works.
func TestNightlyKubernetesMigration(t *testing.T) {
	k := installWithCertificates(t)
	k.sh(k.overlayBlock("From certificates to the secret", 0))
	for step, edit := range []string{`/step 1$/s/# - /- /`, `/step 2$/d`, `/step 3$/d`} {
		k.sh("sed -i '" + edit + "' kustomization.yaml")
		k.sh(k.block("Rolling updates", 0))
		if step == 0 {
			k.sh("kubectl apply -k sidecar")
			k.startApp("app", shopSecret)
		}
		k.expectURL("sidecar/revokd.url")
		k.judgeApps(edit)
	}

	generation := k.field("statefulset revokd", "{.metadata.generation}")
	k.sh("kubectl apply -k secret")
	if k.field("statefulset revokd", "{.metadata.generation}") != generation {
		t.Error("the last step of the migration restarts the nodes")
	}
	k.backUp("nightly")
	k.prints(inNode(0)+"voters", "list 1: revokd-0, revokd-1, revokd-2")
}

func installWithCertificates(t *testing.T) kustomizeStory {
	k := newKustomizeStory(t, gobuild.Root(t), "")
	k.sh(k.overlayBlock(withCertificates, 0))
	k.awaitNodes(3)
	k.sh(k.overlayBlock(withCertificates, 1) + "revokd logout " + k.revoked + "; kill $!")
	k.expectURL("cluster/app/revokd.url")
	return k
}

// expectURL checks that the URL in a file names the three pods, and that its CA and token work with each of them and
// with the Service, which older URLs name.
func (k kustomizeStory) expectURL(file string) {
	k.Helper()
	const domain = ".revokd.revokd.svc:7950"
	pods := []string{"revokd-0" + domain, "revokd-1" + domain, "revokd-2" + domain}
	u, err := nodeurl.ReadFile(k.dir + "/" + file)
	if err != nil || !slices.Equal(u.Addrs, pods) {
		k.Fatalf("%s is %v, %v; want %q", file, u, err, pods)
	}

	k.awaitNodes(3)
	for _, addr := range append(pods, "revokd-api.revokd.svc:7950") {
		u.Addrs = []string{addr}
		k.sh("REVOKD_URL='" + u.Secret() + "' revokd block --user carol")
	}
}

// newKustomizeStory takes the files and the image of a source tree. Commands run in the directory of an overlay.
func newKustomizeStory(t *testing.T, tree, overlay string) kustomizeStory {
	k := kustomizeStory{newKube(t, "kustomize.md", tree)}
	k.dir += "/deploy/kubernetes/" + overlay
	k.loadImage("revokd:latest", tree)
	k.configure()
	return k
}

// configure adds the issuers and their key to all overlays, and lets five nodes fit on the worker.
func (k kustomizeStory) configure() {
	k.sh(`cd ~/deploy/kubernetes
		echo '` + shopSecret + `' | tee {.,secret,sidecar}/jwt.key
		echo '` + issuersWithKey + `' | tee {.,secret,sidecar}/issuers.json
		sed -i '/- issuers.json/a\      - jwt.key' {.,secret,sidecar}/kustomization.yaml
		sed -i 's/app, newTag: latest/app, newTag: "1"/' sidecar/kustomization.yaml
		sed -i 's/cpu: 500m, memory: 2Gi/cpu: 50m, memory: 1Gi/' base/statefulset.yaml`)
}

// overlayBlock is [kube.block] for the page of the overlay with certificates.
func (k kustomizeStory) overlayBlock(heading string, index int) string {
	k.Helper()
	return blockOf(k.T, "../../deploy/kubernetes/README.md", heading, index)
}
