//go:build long

package deploy_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

// TestKubernetesAPIServer runs the commands of the guide against a real control plane that enforces the Pod Security
// level restricted. Admission applies to pods and not to their templates, so the controllers run too. There is no
// kubelet: the test reports the status of pods itself.
func TestKubernetesAPIServer(t *testing.T) {
	lab := netlab.New(t)
	t.Run("secret", func(t *testing.T) {
		k := newControlPlane(t, lab, "secret")
		k.prepare(k.block("", 0))
		k.admitsNodesAndJobs()
		k.prepare("export REVOKD_CLUSTER_SECRET_FILE=cluster.secret\n" + k.block("Monitoring", 0))
		k.prepare(k.block("Connect applications", 0) + k.block("A sidecar", 0))
		k.enforcesRestricted("default")
		k.awaitField("-n default deployment app", "{.status.replicas}", "2")
		k.edit("../sidecar/monitoring/kustomization.yaml", "# - networkpolicy", "- networkpolicy")
		k.prepare(k.block("Monitoring", 1))
		k.awaitField("-n default podmonitors,networkpolicies", itemNames, "revokd-sidecar revokd-sidecar")
		k.awaitField("prometheusrules", itemNames, "revokd")

		k.prepare(k.block("An issuer on another port", 0))
		nodes := k.field("statefulset revokd", "{.spec.selector}")
		k.awaitField("networkpolicy revokd-issuer", "{.spec.podSelector} {.spec.policyTypes} {.spec.egress}",
			nodes+` ["Egress"] [{"ports":[{"port":8443,"protocol":"TCP"}]}]`)

		k.rollOut()

		k.edit("kustomization.yaml", "count: 3", "count: 5")
		apply, _, _ := strings.Cut(k.block("Grow", 0), "\n") // the rest needs running nodes
		k.prepare(apply)
		k.awaitField(nodePods, itemNames, threePods+" revokd-3 revokd-4")

		// This is why the size in the manifests can never change.
		k.edit("../base/statefulset.yaml", "storage: 10Gi", "storage: 12Gi")
		k.fails(apply, "updates to statefulset spec")
	})
	t.Run("certificates", func(t *testing.T) {
		k := newControlPlane(t, lab, "")
		k.prepare(k.block(withCertificates, 0))
		k.admitsNodesAndJobs()
		k.prepare(k.block(withCertificates, 2))

		k.prepare(k.block("From certificates to the secret", 0))
		for _, edit := range migrationEdits {
			k.prepare("sed -i '" + edit + "' kustomization.yaml; kubectl apply -k .")
		}
		generation := k.field("statefulset revokd", "{.metadata.generation}")
		k.prepare("kubectl apply -k secret")
		if k.field("statefulset revokd", "{.metadata.generation}") != generation {
			t.Error("the last step of the migration restarts the nodes")
		}
	})
}

const (
	nodePods  = "pods -l app.kubernetes.io/name=revokd"
	itemNames = "{.items[*].metadata.name}"
	threePods = "revokd-0 revokd-1 revokd-2"
)

// controlPlane is a kube whose kubectl is real.
type controlPlane struct{ *kube }

// admitsNodesAndJobs expects the pods of the nodes and of a backup, and then follows the guide through a restore.
func (k controlPlane) admitsNodesAndJobs() {
	k.Helper()
	k.awaitField(nodePods, itemNames, threePods)
	k.enforcesRestricted("revokd")
	k.prepare("kubectl -n revokd create job backup --from cronjob/revokd-backup")
	k.awaitField("job backup", "{.status.active}", "1")

	for command := range strings.Lines(k.block("All nodes are lost", 0)) {
		if strings.Contains(command, " wait ") {
			k.awaitField("pvc", itemNames, "data-revokd-0 revokd-backup")
			k.awaitField("job revokd-restore", "{.status.active}", "1")
			k.setStatus(k.field("pods -l job-name=revokd-restore", itemNames), "{phase: Succeeded}")
		}
		k.prepare(command)
	}
	k.awaitField(nodePods, itemNames, threePods)
}

// enforcesRestricted is the negative control: a pod without a securityContext is rejected.
func (k controlPlane) enforcesRestricted(namespace string) {
	k.Helper()
	k.awaitField("-n "+namespace+" serviceaccounts --field-selector metadata.name=default", itemNames, "default")
	k.fails("kubectl run plain --image app -n "+namespace, `violates PodSecurity "restricted`)
}

// rollOut checks what the guide says about rolling updates.
func (k controlPlane) rollOut() {
	k.Helper()
	const images = "{.items[*].spec.containers[0].image}"
	longAgo := time.Now().Add(-time.Hour)
	k.setReady("revokd-1", longAgo)
	k.setReady("revokd-2", longAgo)
	k.awaitField("pdb revokd", "{.status.currentHealthy} {.status.disruptionsAllowed}", "2 0")
	k.edit("kustomization.yaml", "newTag: latest", "newTag: next")
	guarded := k.block("Rolling updates", 0)
	k.fails(guarded, "pods/revokd-0")
	k.awaitField("statefulset revokd", "{.spec.template.spec.containers[0].image}", "revokd:latest")

	// Without the guard a second pod goes down, although the budget allows no disruption.
	k.prepare("kubectl apply -k .")
	k.awaitField(nodePods, images, "revokd:latest revokd:latest revokd:next")

	// A pod that has only just become ready holds the rollout, because DNS caches may have its old address.
	k.setReady("revokd-0", longAgo)
	k.setReady("revokd-2", time.Now())
	k.awaitField("statefulset revokd", "{.status.readyReplicas} {.status.availableReplicas}", "3 2")
	k.awaitField(nodePods, images, "revokd:latest revokd:latest revokd:next")
	k.setReady("revokd-2", longAgo)
	k.awaitField(nodePods, images, "revokd:latest revokd:next revokd:next")
	k.setReady("revokd-1", longAgo)
	k.awaitField(nodePods, images, "revokd:next revokd:next revokd:next")
	k.setReady("revokd-0", longAgo)
	k.prepare(guarded)
}

func (k controlPlane) setReady(pod string, since time.Time) {
	k.Helper()
	const ready = `{phase: Running, conditions: [{type: Ready, status: "True", lastTransitionTime: %q}]}`
	k.setStatus(pod, fmt.Sprintf(ready, since.Format(time.RFC3339)))
}

func (k controlPlane) setStatus(pod, status string) {
	k.Helper()
	k.prepare("kubectl -n revokd patch pod " + pod + " --subresource status -p 'status: " + status + "'")
}

func (k controlPlane) fails(script, want string) {
	k.Helper()
	if out, err := k.try(k.desk, script); err == nil || !strings.Contains(out, want) {
		k.Fatalf("%s: want a failure with %q: %v: %s", script, want, err, out)
	}
}

// field returns what a JSONPath template selects from objects.
func (k controlPlane) field(objects, path string) string {
	k.Helper()
	out, err := k.try(k.desk, "kubectl -n revokd get "+objects+" -o jsonpath='"+path+"'")
	if err != nil {
		k.Fatalf("get %s: %v: %s", objects, err, out)
	}
	return out
}

func (k controlPlane) awaitField(objects, path, want string) {
	k.Helper()
	harness.WaitFor(k.T, objects+" "+path, func() error {
		if got := k.field(objects, path); got != want {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
	if k.Failed() {
		k.Fatal("warnings: ", k.field("events -A --field-selector type=Warning", "{.items[*].message}"))
	}
}

const restrictedEverywhere = `
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
  - name: PodSecurity
    configuration:
      apiVersion: pod-security.admission.config.k8s.io/v1
      kind: PodSecurityConfiguration
      defaults: {enforce: restricted}
`

// operatorCRDs stand in for those of the Prometheus Operator, and check no field.
func operatorCRDs() (text string) {
	for _, kind := range []string{"PodMonitor", "PrometheusRule", "ServiceMonitor"} {
		text += fmt.Sprintf(operatorCRD, kind, strings.ToLower(kind)+"s")
	}
	return text
}

const operatorCRD = `---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: %[2]s.monitoring.coreos.com}
spec:
  group: monitoring.coreos.com
  scope: Namespaced
  names: {kind: %[1]s, plural: %[2]s}
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
`

const kubeconfig = `
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "https://127.0.0.1:6443", certificate-authority: apiserver.crt}}]
users: [{name: test, user: {token: %q}}]
contexts: [{name: test, context: {cluster: test, user: test}}]
current-context: test
`

// newControlPlane starts etcd, the API server and the controllers on the operator's machine, which has only loopback.
func newControlPlane(t *testing.T, lab *netlab.Lab, overlay string) controlPlane {
	for _, program := range []string{"etcd", "kube-apiserver", "kube-controller-manager", "kubectl"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("%v (conda-forge: etcd, kubernetes-server, kubernetes-client)", err)
		}
	}
	k := controlPlane{newKube(t, lab, overlay)}
	k.desk = k.addHost()
	lab.IP("-n", k.desk.NS, "link", "del", "eth0")
	if err := os.Remove(filepath.Join(k.path, "kubectl")); err != nil { // the stub
		t.Fatal(err)
	}
	k.prepare("mkdir ~/.kube")
	dir, token := filepath.Join(k.base, ".kube"), rand.Text()
	for name, content := range map[string]string{
		"config":         fmt.Sprintf(kubeconfig, token),
		"tokens.csv":     token + ",admin,admin,system:masters\n",
		"admission.yaml": restrictedEverywhere,
		"crd.yaml":       operatorCRDs(),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	k.prepare("revokd ca init --cluster test --out ~/.kube/accounts") // for its key, which signs service account tokens
	k.daemon(dir, "etcd", "--listen-client-urls=http://127.0.0.1:2379", "--advertise-client-urls=http://127.0.0.1:2379",
		"--listen-peer-urls=http://127.0.0.1:2380")
	k.daemon(dir, "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--cert-dir=.",
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
		"--token-auth-file=tokens.csv", "--admission-control-config-file=admission.yaml",
		"--service-account-issuer=test", "--service-account-key-file=accounts/ca.crt",
		"--service-account-signing-key-file=accounts/ca.key")
	harness.WaitFor(t, "the API server is ready", func() error {
		return wrapOutput(k.try(k.desk, "kubectl get --raw /readyz"))
	})
	k.daemon(dir, "kube-controller-manager", "--kubeconfig=config", "--leader-elect=false", "--secure-port=0",
		"--controllers=statefulset,deployment,replicaset,job,disruption,serviceaccount,pvc-protection")
	k.prepare("kubectl apply -f ~/.kube/crd.yaml")
	k.awaitField("crd", "{.items[*].status.acceptedNames.kind}", "PodMonitor PrometheusRule ServiceMonitor")
	return k
}

// daemon runs a program in dir until the test ends.
func (k controlPlane) daemon(dir string, args ...string) {
	k.Helper()
	line := append(k.desk.Command(), args...)
	cmd := exec.CommandContext(k.Context(), line[0], line[1:]...)
	var log strings.Builder
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = dir, k.env(), &log, &log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // a test that times out runs no cleanup
	if err := cmd.Start(); err != nil {
		k.Fatal(err)
	}
	k.Cleanup(func() {
		_ = cmd.Wait() // the context has killed it
		if k.Failed() {
			k.Logf("%s: %s", args[0], harness.Tail(log.String()))
		}
	})
}
