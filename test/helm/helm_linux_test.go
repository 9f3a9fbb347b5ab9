//go:build long

package helm_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/testkit/gobuild"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/kubelab"
)

// TestHelm follows docs/operations/kubernetes.md on a real kubelet. Meanwhile an application with a sidecar and one
// behind the Service check tokens and log out.
func TestHelm(t *testing.T) {
	h := helmStory{kubelab.NewKube(t, "kubernetes.md", gobuild.Root(t))}
	h.LoadImage("registry.example/revokd:1", kubelab.LastRelease(t))
	h.LoadImage("registry.example/revokd:2", gobuild.Root(t))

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

// helmStory has the steps of TestHelm. Each begins in the state that the one before has left.
type helmStory struct{ *kubelab.Kube }

const (
	serviceURL = "revokd url --cluster-secret-file cluster.secret --nodes revokd-api.revokd.svc"
	// startNodes is what an operator or a pipeline may run at any time.
	startNodes = "helm -n revokd upgrade --install revokd deploy/helm/revokd -f revokd.yaml --wait"
)

func (h helmStory) install() {
	harness.WritePublic(h.T, h.Dir+"/jwt.key", harness.ShopSecret)
	h.Sh(h.Block("Install", 1))
	notes := strings.ReplaceAll(h.Sh(h.Block("Install", 2)), "\n  ", "\n")
	if want := h.Block("Connect applications", 0); !strings.Contains(notes, want) {
		h.Errorf("the notes are\n%s\nwant the commands\n%s", notes, want)
	}

	h.Prints(kubelab.InNode(0)+"voters", "revokd-0, revokd-1, revokd-2")
	h.Sh(kubelab.InNode(0) + "logout " + h.Revoked)
}

func (h helmStory) connect() {
	h.Sh("for n in app direct; do sed s/NAME/$n/ " + h.Testdata + "/app/deployment.yaml | kubectl create -f -; done")
	h.Sh(h.Block("Connect applications", 0))
	h.Sh(h.Block("A sidecar", 0))
	h.Sh(`kubectl set env deployment/direct REVOKD_URL="$(` + serviceURL + `)"`)

	h.StartApp("app", harness.ShopSecret)
	h.StartApp("direct", harness.ShopSecret)
	h.CheckApps("install")
}

// upgrade also turns monitoring on, to save a rollout, and makes room on the worker for more nodes.
func (h helmStory) upgrade() {
	h.Sh(h.Block("Monitoring", 0))
	h.Edit("revokd.yaml", `"1"}`, `"2"}
monitoring: {enabled: true}
resources: {requests: {cpu: 50m, memory: 1Gi}}`)
	h.Sh(h.Block("Upgrade", 0))
	h.Prints("kubectl -n revokd get pods revokd-{0,1,2} -o jsonpath={..containers[0].image}", `^(\S+:2 ?){3}$`)
	h.Prints("helm -n revokd test revokd --logs", "revokd-test-2\\s+ready")
	h.CheckApps("upgrade")

	h.Sh(h.Block("Monitoring", 1))
	h.ScrapeNodes()
	h.ScrapeSidecar()
}

func (h helmStory) losePodAndVolume() {
	h.Sh("kubectl -n revokd delete pod revokd-0")
	h.AwaitNodes(3)
	h.CheckApps("a deleted pod")

	lost := h.Volume("data-revokd-1")
	h.Sh(h.Block("A volume is lost", 0))
	h.AwaitNodes(3)
	if h.Volume("data-revokd-1") == lost {
		h.Fatalf("revokd-1 still has %s, want a new volume", lost)
	}
	h.ExpectRevoked(3)
	h.CheckApps("a lost volume")
}

// breakDisks stalls the disk of each node in turn, so that the applications' node is among them, and then all at once.
func (h helmStory) breakDisks() {
	stall := func(nodes ...int) (thaw string) {
		freeze := ""
		for _, i := range nodes {
			freeze += "fsfreeze --freeze " + h.Volume(fmt.Sprint("data-revokd-", i)) + "\n"
		}
		h.Sh(freeze)
		return strings.ReplaceAll(freeze, "--freeze", "--unfreeze")
	}

	logOut, stop := h.ConnectLibraries(h.Sh(serviceURL))
	defer stop()
	for i := range 3 {
		thaw := stall(i)
		logOut() // before the node has noticed
		h.Sh(fmt.Sprint("kubectl -n revokd wait --for condition=Ready=false pod/revokd-", i))
		h.CheckApps("one stalled disk")
		if i == 0 {
			h.Fails(h.Block("Upgrade", 0), "revokd-test")
		}
		h.Sh(thaw)
		h.AwaitNodes(3)
	}
	h.CheckApps("the disks have recovered")

	thaw := stall(0, 1, 2)
	for i := range 3 {
		h.Await(kubelab.InNode(i) + "health 2>&1 | grep 'the disk hangs'")
	}
	h.Sh("kubectl -n revokd wait --for condition=Ready pod/revokd-{0,1,2}")
	h.Fails("kubectl -n revokd wait --for condition=Ready=false --timeout 15s pod/revokd-0", "timed out")
	h.Sh(thaw)
	h.AwaitNodes(3)
	h.CheckApps("all disks stalled", kubelab.FailedLogouts)
}

// shareNamespace runs a second release, with an issuers file and the kind of user that OpenShift assigns.
func (h helmStory) shareNamespace() {
	harness.WritePublic(h.T, h.Dir+"/issuers.json", kubelab.IssuersWithKey)
	h.Sh(`kubectl -n revokd create secret generic other --from-file cluster.secret=<(revokd secret new) \
			--from-file jwt.key --from-file issuers.json
		helm -n revokd install shop deploy/helm/revokd -f revokd.yaml --wait --set existingSecret=other \
			--set jwt.keyFiles=null,jwt.issuersFile=issuers.json,minReadySeconds=0,backup.enabled=false \
			--set=podSecurityContext.{runAsUser=1000680000,fsGroup=1000680000,runAsGroup=null}`)

	const inShop = "kubectl -n revokd exec shop-revokd-0 -- revokd "
	h.Prints(inShop+"voters", ": shop-revokd-0, shop-revokd-1, shop-revokd-2")
	h.Prints(inShop+"check "+h.Revoked, "^active")
	h.Sh("helm -n revokd test shop")
	h.CheckApps("a second release")
	h.Sh("helm -n revokd uninstall shop")
}

func (h helmStory) changeKeyAndGrow() {
	const newKey = "the key with which the shop signs from now on"
	harness.WritePublic(h.T, h.Dir+"/jwt-2.key", newKey)
	h.Sh(h.Block("Change the JWT key", 0))
	h.AwaitApp("app")

	h.Edit("revokd.yaml", "[jwt.key]}", "[jwt.key, jwt-2.key]}\nreplicas: 5")
	h.Sh(h.Block("Upgrade", 0))
	h.Sh(h.Block("Grow", 0))
	h.Prints(kubelab.InNode(0)+"voters", "revokd-2, revokd-3, revokd-4")
	h.CheckApps("two keys and five nodes")

	h.StartApp("app", newKey)
	h.StartApp("direct", newKey)
	h.Sh("kubectl -n revokd delete pod revokd-0 revokd-1")
	h.AwaitNodes(5)
	h.CheckApps("the new key, and two of five pods deleted")
}

func (h helmStory) backUpAndReinstall() {
	h.BackUp("nightly")
	h.Sh(h.Block("Back up", 0))
	h.Fails(startNodes+" --set restore.from=/backup", "a restore needs empty nodes")
	h.CheckApps("backups")

	h.Edit("revokd.yaml", "replicas: 5", "replicas: 5\nminReadySeconds: 0") // no rollout follows
	h.Sh(h.Block("Uninstall", 0))
	h.Sh(startNodes)
	h.ExpectRevoked(5)
	h.CheckApps("uninstall and install", kubelab.FailedChecks, kubelab.FailedLogouts)
}

// restoreFromClaim restores from the backup volume. The first attempt must fail, because the newest backup there is of
// another, empty cluster. The second names the right file.
func (h helmStory) restoreFromClaim() {
	h.Sh(`revokd agent --cluster-secret-file cluster.secret --jwt-secret-file jwt.key --bootstrap-expect 1 &
		export REVOKD_CLUSTER_SECRET_FILE=cluster.secret
		until revokd health; do sleep 1; done
		empty=` + h.Volume("revokd-backup") + `/revokd-29990101T000000Z.backup
		revokd backup $empty && chmod a+r $empty
		kill $!`)
	h.Edit("revokd.yaml", "replicas: 5", "replicas: 3")

	restore := h.Block("All nodes are lost", 0)
	h.Fails(restore, "revokd-restore")
	h.Fails(startNodes, "has not completed")
	h.ExpectNoNodes()

	log := h.Sh("kubectl -n revokd logs job/revokd-restore")
	named := regexp.MustCompile(`another cluster than (\S+),`).FindStringSubmatch(log)
	if named == nil {
		h.Fatalf("the job has logged %q, want the name of the earlier backup", log)
	}
	h.Sh(strings.Replace(restore, "=/backup", "="+named[1], 1))
	h.ExpectRevoked(3)
	h.CheckApps("a restore from the claim", kubelab.FailedChecks, kubelab.FailedLogouts)
	h.Sh("kubectl -n revokd get pvc data-shop-revokd-{0,1,2}")
}

// restoreFromCopy begins with a restore that never ends, and then loses the whole namespace.
func (h helmStory) restoreFromCopy() {
	restore := h.Block("From your own copy", 0)
	untilUpload, _, _ := strings.Cut(restore, "&&\n  kubectl -n revokd attach")
	h.Sh(untilUpload)
	h.Fails(startNodes, "has not completed")
	h.ExpectNoNodes()
	h.Fails(h.Block("Uninstall", 0)+startNodes, "has not completed")

	h.Sh("kubectl delete namespace revokd")
	h.Sh(strings.TrimSpace(h.Block("Install", 1)) + " --from-file jwt-2.key")
	h.Sh(restore)
	h.ExpectRevoked(3)
	h.CheckApps("a restore from a copy", kubelab.FailedChecks, kubelab.FailedLogouts)
	h.Await(kubelab.InNode(0) + "voters | grep 'revokd-0, revokd-1, revokd-2'")
	h.BackUp("restored")
}
