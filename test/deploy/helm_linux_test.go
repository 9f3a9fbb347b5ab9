//go:build long

package deploy_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/testkit/gobuild"
)

// TestHelm follows docs/operations/kubernetes.md on a real kubelet. Meanwhile an application with a sidecar and one
// behind the Service check tokens and log out.
func TestHelm(t *testing.T) {
	h := helmStory{newKube(t, "kubernetes.md", gobuild.Root(t))}
	h.loadImage("registry.example/revokd:1", lastRelease(t))
	h.loadImage("registry.example/revokd:2", gobuild.Root(t))

	h.install()
	h.connect()
	h.upgrade()
	h.losePodAndVolume()
	h.breakDisks()
	h.shareNamespace()
	h.changeKeyAndGrow()
	h.backUpAndReinstall()
	h.restoreFromClaim()
	h.restoreFromCopy()
}

type helmStory struct{ *kube }

const (
	serviceURL = "revokd url --cluster-secret-file cluster.secret --nodes revokd-api.revokd.svc"
	// startNodes is what an operator or a pipeline may run at any time.
	startNodes = "helm -n revokd upgrade --install revokd deploy/helm/revokd -f revokd.yaml --wait"
)

func (h helmStory) install() {
	writePublic(h.T, h.dir+"/jwt.key", shopSecret)
	h.sh(h.block("Install", 1))
	notes := strings.ReplaceAll(h.sh(h.block("Install", 2)), "\n  ", "\n")
	if want := h.block("Connect applications", 0); !strings.Contains(notes, want) {
		h.Errorf("the notes are\n%s\nwant the commands\n%s", notes, want)
	}

	h.prints(inNode(0)+"voters", "revokd-0, revokd-1, revokd-2")
	h.sh(inNode(0) + "logout " + h.revoked)
}

func (h helmStory) connect() {
	h.sh("for n in app direct; do sed s/NAME/$n/ " + h.testdata + "/app/deployment.yaml | kubectl create -f -; done")
	h.sh(h.block("Connect applications", 0))
	h.sh(h.block("A sidecar", 0))
	h.sh(`kubectl set env deployment/direct REVOKD_URL="$(` + serviceURL + `)"`)

	h.startApp("app", shopSecret)
	h.startApp("direct", shopSecret)
	h.judgeApps("install")
}

// upgrade also turns monitoring on, to save a rollout, and makes room on the worker for more nodes.
func (h helmStory) upgrade() {
	h.sh(h.block("Monitoring", 0))
	h.edit("revokd.yaml", `"1"}`, `"2"}
monitoring: {enabled: true}
resources: {requests: {cpu: 50m, memory: 1Gi}}`)
	h.sh(h.block("Upgrade", 0))
	h.prints("kubectl -n revokd get pods revokd-{0,1,2} -o jsonpath={..containers[0].image}", `^(\S+:2 ?){3}$`)
	h.prints("helm -n revokd test revokd --logs", "revokd-test-2\\s+ready")
	h.judgeApps("upgrade")

	h.sh(h.block("Monitoring", 1))
	h.scrapeNodes()
	h.scrapeSidecar()
}

func (h helmStory) losePodAndVolume() {
	h.sh("kubectl -n revokd delete pod revokd-0")
	h.awaitNodes(3)
	h.judgeApps("a deleted pod")

	lost := h.volume("data-revokd-1")
	h.sh(h.block("A volume is lost", 0))
	h.awaitNodes(3)
	if h.volume("data-revokd-1") == lost {
		h.Fatalf("revokd-1 still has %s, want a new volume", lost)
	}
	h.expectRevoked(3)
	h.judgeApps("a lost volume")
}

// breakDisks stalls the disk of each node in turn, so that the applications' node is among them, and then all at once.
func (h helmStory) breakDisks() {
	stall := func(nodes ...int) (thaw string) {
		freeze := ""
		for _, i := range nodes {
			freeze += "fsfreeze --freeze " + h.volume(fmt.Sprint("data-revokd-", i)) + "\n"
		}
		h.sh(freeze)
		return strings.ReplaceAll(freeze, "--freeze", "--unfreeze")
	}

	logOut, stop := h.connectLibraries(h.sh(serviceURL))
	defer stop()
	for i := range 3 {
		thaw := stall(i)
		logOut() // before the node has noticed
		h.sh(fmt.Sprint("kubectl -n revokd wait --for condition=Ready=false pod/revokd-", i))
		h.judgeApps("one stalled disk")
		if i == 0 {
			h.fails(h.block("Upgrade", 0), "revokd-test")
		}
		h.sh(thaw)
		h.awaitNodes(3)
	}
	h.judgeApps("the disks have recovered")

	thaw := stall(0, 1, 2)
	for i := range 3 {
		h.await(inNode(i) + "health 2>&1 | grep 'the disk hangs'")
	}
	h.sh("kubectl -n revokd wait --for condition=Ready pod/revokd-{0,1,2}")
	h.fails("kubectl -n revokd wait --for condition=Ready=false --timeout 15s pod/revokd-0", "timed out")
	h.sh(thaw)
	h.awaitNodes(3)
	h.judgeApps("all disks stalled", failedLogouts)
}

// shareNamespace runs a second release, with an issuers file and the kind of user that OpenShift assigns.
func (h helmStory) shareNamespace() {
	writePublic(h.T, h.dir+"/issuers.json", issuersWithKey)
	h.sh(`kubectl -n revokd create secret generic other --from-file cluster.secret=<(revokd secret new) \
			--from-file jwt.key --from-file issuers.json
		helm -n revokd install shop deploy/helm/revokd -f revokd.yaml --wait --set existingSecret=other \
			--set jwt.keyFiles=null,jwt.issuersFile=issuers.json,minReadySeconds=0,backup.enabled=false \
			--set=podSecurityContext.{runAsUser=1000680000,fsGroup=1000680000,runAsGroup=null}`)

	const inShop = "kubectl -n revokd exec shop-revokd-0 -- revokd "
	h.prints(inShop+"voters", ": shop-revokd-0, shop-revokd-1, shop-revokd-2")
	h.prints(inShop+"check "+h.revoked, "^active")
	h.judgeApps("a second release")
	h.sh("helm -n revokd uninstall shop")
}

func (h helmStory) changeKeyAndGrow() {
	const newKey = "the key with which the shop signs from now on"
	writePublic(h.T, h.dir+"/jwt-2.key", newKey)
	h.sh(h.block("Change the JWT key", 0))
	h.awaitApp("app")

	h.edit("revokd.yaml", "[jwt.key]}", "[jwt.key, jwt-2.key]}\nreplicas: 5")
	h.sh(h.block("Upgrade", 0))
	h.sh(h.block("Grow", 0))
	h.prints(inNode(0)+"voters", "revokd-2, revokd-3, revokd-4")
	h.judgeApps("two keys and five nodes")

	h.startApp("app", newKey)
	h.startApp("direct", newKey)
	h.sh("kubectl -n revokd delete pod revokd-0 revokd-1")
	h.awaitNodes(5)
	h.judgeApps("the new key, and two of five pods deleted")
}

func (h helmStory) backUpAndReinstall() {
	h.backUp("nightly")
	h.sh(h.block("Back up", 0))
	h.fails(startNodes+" --set restore.from=/backup", "a restore needs empty nodes")
	h.judgeApps("backups")

	h.edit("revokd.yaml", "replicas: 5", "replicas: 5\nminReadySeconds: 0") // no rollout follows
	h.sh(h.block("Uninstall", 0))
	h.sh(startNodes)
	h.expectRevoked(5)
	h.judgeApps("uninstall and install", failedChecks, failedLogouts)
}

// restoreFromClaim first fails, beside the backup of a cluster that has started empty.
func (h helmStory) restoreFromClaim() {
	h.sh(`revokd agent --cluster-secret-file cluster.secret --jwt-secret-file jwt.key --bootstrap-expect 1 &
		export REVOKD_CLUSTER_SECRET_FILE=cluster.secret
		until revokd health; do sleep 1; done
		empty=` + h.volume("revokd-backup") + `/revokd-29990101T000000Z.backup
		revokd backup $empty && chmod a+r $empty
		kill $!`)
	h.edit("revokd.yaml", "replicas: 5", "replicas: 3")

	restore := h.block("All nodes are lost", 0)
	h.fails(restore, "revokd-restore")
	h.fails(startNodes, "has not completed")
	h.expectNoNodes()

	log := h.sh("kubectl -n revokd logs job/revokd-restore")
	named := regexp.MustCompile(`another cluster than (\S+),`).FindStringSubmatch(log)
	if named == nil {
		h.Fatalf("the job has logged %q, want the name of the earlier backup", log)
	}
	h.sh(strings.Replace(restore, "=/backup", "="+named[1], 1))
	h.expectRevoked(3)
	h.judgeApps("a restore from the claim", failedChecks, failedLogouts)
	h.sh("kubectl -n revokd get pvc data-shop-revokd-{0,1,2}")
}

// restoreFromCopy begins with a restore that never ends, and then loses the whole namespace.
func (h helmStory) restoreFromCopy() {
	restore := h.block("From your own copy", 0)
	untilUpload, _, _ := strings.Cut(restore, "&&\n  kubectl -n revokd attach")
	h.sh(untilUpload)
	h.fails(startNodes, "has not completed")
	h.expectNoNodes()
	h.fails(h.block("Uninstall", 0)+startNodes, "has not completed")

	h.sh("kubectl delete namespace revokd")
	h.sh(strings.TrimSpace(h.block("Install", 1)) + " --from-file jwt-2.key")
	h.sh(restore)
	h.expectRevoked(3)
	h.judgeApps("a restore from a copy", failedChecks, failedLogouts)
	h.await(inNode(0) + "voters | grep 'revokd-0, revokd-1, revokd-2'")
	h.backUp("restored")
}
