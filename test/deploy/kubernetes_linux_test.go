//go:build long

package deploy_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/revokd/revokd/internal/shared/transport/nodeurl"
	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

// kube runs what Kubernetes would make of the manifests. Each pod is a host of a lab, a volume is a directory, and
// /etc/hosts of the pods has the names of the services.
type kube struct {
	*testing.T
	lab         *netlab.Lab
	program     string
	base        string // a copy of deploy/kubernetes
	dir         string // where the commands of the guide run
	admin       string // what the guide says before other commands: kubectl leads them to loopback of a pod
	volumes     string
	hosts, path string
	objects     map[string]manifest // by kind and name
	pods        map[string]*netlab.Host
	desk        *netlab.Host // the machine of the operator
	procs       map[string]*agentproc.Process
}

// manifest is what the test reads of an object.
type manifest struct {
	Kind     string
	Metadata struct {
		Name, Namespace string
		Labels          map[string]string
	}
	Data map[string]string
	Spec struct {
		Replicas    int
		ServiceName string `yaml:"serviceName"`
		Selector    map[string]any
		Ports       []struct {
			Name, Protocol string
			TargetPort     string `yaml:"targetPort"`
		}
		Template    podTemplate
		JobTemplate struct {
			Spec struct{ Template podTemplate }
		} `yaml:"jobTemplate"`
		Claims       []manifest              `yaml:"volumeClaimTemplates"`
		PodEndpoints []struct{ Port string } `yaml:"podMetricsEndpoints"`
		PodSelector  struct {
			Labels map[string]any `yaml:"matchLabels"`
		} `yaml:"podSelector"`
		Ingress   []struct{ Ports []struct{ Port uint16 } }
		Endpoints []struct {
			Port, Scheme  string
			Authorization struct{ Credentials key }
			TLS           struct {
				ServerName string `yaml:"serverName"`
				CA, Cert   struct{ Secret key }
				KeySecret  key `yaml:"keySecret"`
			} `yaml:"tlsConfig"`
		}
	}
}

type key struct{ Name, Key string }

type podContainer struct {
	Image string
	Args  []string
	Env   []struct {
		Name, Value string
		From        struct {
			Field struct {
				Path string `yaml:"fieldPath"`
			} `yaml:"fieldRef"`
		} `yaml:"valueFrom"`
	}
	Ports []struct {
		Name, Protocol string
		Number         uint16 `yaml:"containerPort"`
	}
	Mounts []struct {
		Name string
		Path string `yaml:"mountPath"`
	} `yaml:"volumeMounts"`
	Startup   execProbe `yaml:"startupProbe"`
	Readiness execProbe `yaml:"readinessProbe"`
	Liveness  execProbe `yaml:"livenessProbe"`
}

type execProbe struct {
	Exec struct{ Command []string }
}

type podTemplate struct {
	Metadata struct{ Labels map[string]any }
	Spec     struct {
		Security struct {
			FSGroup int `yaml:"fsGroup"`
		} `yaml:"securityContext"`
		Containers []podContainer
		Sidecars   []podContainer `yaml:"initContainers"`
		Volumes    []struct {
			Name   string
			Secret struct {
				Name string `yaml:"secretName"`
			}
			Claim struct {
				Name string `yaml:"claimName"`
			} `yaml:"persistentVolumeClaim"`
		}
	}
}

// TestKubernetesBase follows docs/operations/kubernetes.md with the real program, from the setup to the return from a backup.
func TestKubernetesBase(t *testing.T) {
	lab := netlab.New(t) // a process can have only one
	t.Run("secret", func(t *testing.T) {
		t.Parallel()
		k := newKube(t, lab, "secret")
		k.admin = k.block("Commands", 0)
		k.prepare(k.block("", 0))
		// Early, because running nodes take up to 10 s to notice the new caller.
		k.prepare("export REVOKD_CLUSTER_SECRET_FILE=cluster.secret\n" + k.block("Monitoring", 0))
		k.begin()
		k.render("monitoring")
		k.scrape()

		k.prepare(k.block("Connect applications", 0) + k.block("A sidecar", 0))
		k.checkURL("../sidecar/revokd.url")
		k.render("../sidecar")
		app := k.objects["Deployment/app"].Spec.Template
		probes := k.startSidecar(app)
		probes.await()
		if err := probes.block(); err != nil {
			t.Errorf("a write at the sidecar: %v", err)
		}
		k.scrapeSidecar(app, probes.host)
		k.procs["revokd-0"].Kill() // the Service still leads there
		harness.WaitFor(t, "the sidecar fails over", probes.block)
		k.start(0, 1)

		k.edit("kustomization.yaml", "count: 3", "count: 5")
		k.render("")
		k.start(3, 5)
		k.sh(k.block("Grow", 0))
		if out := k.sh("revokd voters"); !strings.Contains(out, "revokd-4") {
			t.Errorf("the cluster has not grown: %s", out)
		}
		k.procs["revokd-0"].Kill()
		k.procs["revokd-1"].Kill()
		harness.WaitFor(t, "the URL of three pods works with two of five down", probes.block)

		k.loseAll(5)
		probes = k.startSidecar(app)
		if probes.try(probes.Liveness) != nil || probes.try(probes.Startup) == nil ||
			probes.try(probes.Readiness) == nil {
			t.Error("without nodes a sidecar must be alive, and neither started nor ready")
		}
		k.restore(5)
	})
	t.Run("certificates", func(t *testing.T) {
		t.Parallel()
		k := newCertificatesKube(t, lab)
		k.sh(k.block(withCertificates, 2))
		k.render("monitoring")
		k.scrape()
		k.checkURL("cluster/app/revokd.url")

		// Rotations leave key files in the data directory, whose modes the next mount changes.
		k.sh("revokd keys install && revokd keys fingerprint add")
		k.procs["revokd-0"].Kill()
		k.start(0, 1)
		for _, name := range []string{"gossip.keys", "fingerprint.ring"} {
			info, err := os.Stat(filepath.Join(k.volumes, "data-revokd-0", "revokd-0", name))
			if err != nil || info.Mode() != 0o660 {
				t.Errorf("the node has not started on a %s of mode 0660: %v, %v", name, info, err)
			}
		}

		k.loseAll(3)
		k.restore(3)
	})
}

const withCertificates = "With certificates"

func newCertificatesKube(t *testing.T, lab *netlab.Lab) *kube {
	k := newKube(t, lab, "")
	k.admin = k.block(withCertificates, 1)
	k.prepare(k.block(withCertificates, 0))
	k.begin()
	return k
}

// migrationEdits are the guide's three changes to kustomization.yaml, as sed scripts.
var migrationEdits = []string{`/step 1$/s/# - /- /`, `/step 2$/d`, `/step 3$/d`}

// TestNightlyKubernetesMigration moves a cluster from certificates to the secret, as the guide says. It restarts one
// pod at a time, and the others must take writes meanwhile.
func TestNightlyKubernetesMigration(t *testing.T) {
	k := newCertificatesKube(t, netlab.New(t))
	k.prepare(k.block("From certificates to the secret", 0))
	k.prepare("cp issuers.json sidecar/")
	k.render("sidecar")
	apps := []podTemplate{k.objects["Deployment/app"].Spec.Template}
	k.prepare("cp sidecar/revokd.url pods.url")
	k.edit("sidecar/revokd.url", strings.Join(podAddrs, ","), serviceAddr) // as applications may still have it
	k.render("sidecar")
	apps = append(apps, k.objects["Deployment/app"].Spec.Template)
	var sidecars []*sidecarProbes
	for step, edit := range migrationEdits {
		k.prepare("sed -i '" + edit + "' kustomization.yaml")
		k.render("")
		for i := 2; i >= 0; i-- {
			k.procs[fmt.Sprint("revokd-", i)].Kill()
			k.name(3, (i+1)%3) // the Service leads to a pod that runs
			for _, probes := range sidecars {
				harness.WaitFor(t, "a write at the sidecar", probes.block)
			}
			k.start(i, i+1)
		}
		if step == 0 {
			sidecars = []*sidecarProbes{k.startSidecar(apps[0]), k.startSidecar(apps[1])}
		}
		for _, probes := range sidecars {
			probes.await()
		}
	}
	k.checkURL("pods.url")
	before := k.objects["StatefulSet/revokd"]
	k.dir, k.admin = filepath.Join(k.base, "secret"), k.block("Commands", 0)
	k.render("")
	if after := k.objects["StatefulSet/revokd"]; !reflect.DeepEqual(before, after) {
		t.Errorf("the last step restarts the nodes:\n%+v\n%+v", before, after)
	}
	k.job("backup", k.objects["CronJob/revokd-backup"].Spec.JobTemplate.Spec.Template)
	if out := k.sh("revokd voters"); !strings.Contains(out, "list 1: revokd-0, revokd-1, revokd-2") {
		t.Errorf("voters: %s", out)
	}
}

const serviceAddr = "revokd-api.revokd.svc:7950"

var podAddrs = []string{
	"revokd-0.revokd.revokd.svc:7950", "revokd-1.revokd.revokd.svc:7950", "revokd-2.revokd.revokd.svc:7950",
}

// checkURL checks that the URL in a file names the three pods, and that its CA and token work with each of them and
// with the Service, which older URLs name.
func (k *kube) checkURL(file string) {
	k.Helper()
	u, err := nodeurl.ReadFile(filepath.Join(k.dir, file))
	if err != nil {
		k.Fatal(err)
	}
	if !slices.Equal(u.Addrs, podAddrs) {
		k.Errorf("%s names %q, want %q", file, u.Addrs, podAddrs)
	}
	for _, addr := range append([]string{serviceAddr}, podAddrs...) {
		u.Addrs = []string{addr}
		if out, err := k.try(k.desk, "revokd block --user carol", "REVOKD_URL="+u.Secret()); err != nil {
			k.Errorf("a write at %s: %v: %s", addr, err, out)
		}
	}
}

func wrapOutput(out string, err error) error {
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// begin starts three nodes, logs a user out, and makes a backup.
func (k *kube) begin() {
	k.Helper()
	k.render("")
	k.agree(k.objects["StatefulSet/revokd"])
	k.start(0, 3)
	k.sh("revokd revoke --issuer " + harness.Issuer + " --subject alice")
	k.job("backup", k.objects["CronJob/revokd-backup"].Spec.JobTemplate.Spec.Template)
}

// loseAll kills all nodes, and deletes their volumes.
func (k *kube) loseAll(nodes int) {
	k.Helper()
	for _, p := range k.procs {
		p.Kill()
	}
	lost, err := filepath.Glob(filepath.Join(k.volumes, "data-*"))
	if err != nil || len(lost) != nodes {
		k.Fatalf("data: %v %v", lost, err)
	}
	for _, dir := range lost {
		if err := os.RemoveAll(dir); err != nil {
			k.Fatal(err)
		}
	}
}

// restore starts the nodes again from the backup of begin.
func (k *kube) restore(nodes int) {
	k.Helper()
	k.read(k.file("restore/job.yaml"))
	k.job("restore", k.objects["Job/revokd-restore"].Spec.Template)
	k.start(0, nodes)
	// The logout of one user, with its two parts.
	if out := k.sh("revokd status"); !regexp.MustCompile(`(?m)^records +3 of`).MatchString(out) {
		k.Errorf("what was revoked before the backup is not there: %s", out)
	}
}

// sidecarProbes runs the probes of a sidecar in its pod.
type sidecarProbes struct {
	podContainer
	k    *kube
	host *netlab.Host
	env  []string
}

// startSidecar starts the sidecar of a new pod, and waits until it listens.
func (k *kube) startSidecar(pod podTemplate) *sidecarProbes {
	k.Helper()
	if pod.Metadata.Labels["revokd.dev/client"] != "true" {
		k.Error("the network policy does not let the sidecar in")
	}
	pod.Spec.Containers = pod.Spec.Sidecars
	h := k.addHost()
	args, env := k.container("app", pod, h.Addr.String())
	k.launch(h, args, env)
	return &sidecarProbes{pod.Spec.Sidecars[0], k, h, env}
}

func (s *sidecarProbes) try(p execProbe) error {
	command, ok := strings.CutPrefix(strings.Join(p.Exec.Command, " "), "/revokd ") // the path in the image
	if !ok {
		s.k.Fatalf("the probe is %q", p.Exec.Command)
	}
	return wrapOutput(s.k.try(s.host, "revokd "+command, s.env...))
}

// block blocks a user, as the application in the pod would.
func (s *sidecarProbes) block() error {
	return wrapOutput(s.k.try(s.host, "revokd block --user bob"))
}

// await waits until all probes succeed.
func (s *sidecarProbes) await() {
	s.k.Helper()
	for _, p := range []execProbe{s.Startup, s.Readiness, s.Liveness} {
		harness.WaitFor(s.k.T, "a probe of the sidecar succeeds", func() error { return s.try(p) })
	}
}

// newKube prepares a copy of deploy/kubernetes, for commands that run in its directory overlay.
func newKube(t *testing.T, lab *netlab.Lab, overlay string) *kube {
	dir := t.TempDir()
	k := &kube{
		T: t, lab: lab, program: harness.Program(t, ""),
		objects: map[string]manifest{}, pods: map[string]*netlab.Host{},
		base: filepath.Join(dir, "base"), volumes: filepath.Join(dir, "volumes"), hosts: filepath.Join(dir, "hosts"), path: filepath.Join(dir, "bin"),
	}
	k.dir, k.procs = filepath.Join(k.base, overlay), map[string]*agentproc.Process{}
	if err := os.CopyFS(k.base, os.DirFS("../../deploy/kubernetes")); err != nil {
		t.Fatal(err)
	}
	jwtSecret := filepath.Join(dir, "jwt.txt") // a pod is ready only when it has keys
	// What kubectl does in the guide the test does itself.
	for name, content := range map[string]string{
		filepath.Join(k.path, "kubectl"): "#!/bin/sh\n",
		filepath.Join(k.dir, "issuers.json"): fmt.Sprintf(`{"issuers":[{"issuer":%q,"secret_file":%q}]}`,
			harness.Issuer, jwtSecret),
		jwtSecret: "a secret of more than thirty-two bytes",
		k.hosts:   "",
	} {
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(content), 0o700)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink(k.program, filepath.Join(k.path, "revokd")); err != nil {
		t.Fatal(err)
	}
	return k
}

// labMu guards the lab that parallel subtests share.
var labMu sync.Mutex

func (k *kube) addHost() *netlab.Host {
	labMu.Lock()
	defer labMu.Unlock()
	return k.lab.Add()
}

// kustomize returns the path of that program. "go tool" would check anew for each run whether it is up to date.
var kustomize = sync.OnceValues(func() (string, error) {
	cmd := exec.Command("go", "tool", "-n", "-modfile=tools/deploy/go.mod", "kustomize")
	cmd.Dir = filepath.Join("..", "..")
	if err := cmd.Run(); err != nil { // the first run may name a temporary file, while it fills the build cache
		return "", err
	}
	again := exec.Command(cmd.Args[0], cmd.Args[1:]...)
	again.Dir = cmd.Dir
	out, err := again.Output()
	return strings.TrimSpace(string(out)), err
})

func (k *kube) file(name string) []byte {
	k.Helper()
	b, err := os.ReadFile(filepath.Join(k.dir, name))
	if err != nil {
		k.Fatal(err)
	}
	return b
}

func (k *kube) edit(name, from, to string) {
	k.Helper()
	text := string(k.file(name))
	if strings.Count(text, from) != 1 {
		k.Fatalf("%s: not one %q", name, from)
	}
	if err := os.WriteFile(filepath.Join(k.dir, name), []byte(strings.Replace(text, from, to, 1)), 0o600); err != nil {
		k.Fatal(err)
	}
}

// render reads what kustomize makes of a directory, and makes the volumes of its secrets.
func (k *kube) render(dir string) {
	k.Helper()
	program, err := kustomize()
	if err != nil {
		k.Fatalf("go tool kustomize: %v", err)
	}
	cmd := exec.Command(program, "build", filepath.Join(k.dir, dir))
	var errs bytes.Buffer
	cmd.Stderr = &errs
	out, err := cmd.Output()
	if err != nil {
		k.Fatalf("kustomize: %v: %s", err, errs.String())
	}
	k.read(out)
}

func (k *kube) read(text []byte) {
	k.Helper()
	for d := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var o manifest
		err := d.Decode(&o)
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			k.Fatal(err)
		}
		ofApp := o.Metadata.Name == "app" || strings.HasPrefix(o.Metadata.Name, "revokd-sidecar")
		if (o.Metadata.Namespace == "revokd") == ofApp {
			k.Errorf("%s/%s is in namespace %q", o.Kind, o.Metadata.Name, o.Metadata.Namespace)
		}
		k.objects[o.Kind+"/"+o.Metadata.Name] = o
		for name, text := range o.Data {
			content, err := base64.StdEncoding.DecodeString(text)
			path := filepath.Join(k.volumes, o.Metadata.Name, name)
			err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o440))
			if err != nil {
				k.Fatal(err)
			}
		}
	}
}

// agree: the names by which the objects refer to each other and to ports lead somewhere.
func (k *kube) agree(set manifest) {
	k.Helper()
	pod := set.Spec.Template
	if k.objects["Service/"+set.Spec.ServiceName].Kind == "" {
		k.Errorf("there is no service %s", set.Spec.ServiceName)
	}
	ports := map[string]string{}
	for _, p := range pod.Spec.Containers[0].Ports {
		ports[p.Name] = p.Protocol
	}
	for name, o := range k.objects {
		if o.Kind != "Service" {
			continue
		}
		if !maps.Equal(o.Spec.Selector, pod.Metadata.Labels) {
			k.Errorf("%s selects %v", name, o.Spec.Selector)
		}
		for _, p := range o.Spec.Ports {
			if protocol, ok := ports[p.TargetPort]; !ok || protocol != p.Protocol {
				k.Errorf("%s: the pods have no port %s for %s", name, p.TargetPort, p.Name)
			}
		}
	}
	if job := k.objects["CronJob/revokd-backup"].Spec.JobTemplate.Spec.Template; job.Spec.Containers[0].Image != pod.Spec.Containers[0].Image || job.Spec.Containers[0].Image == "revokd" {
		k.Errorf("the images are %s and %s", job.Spec.Containers[0].Image, pod.Spec.Containers[0].Image)
	}
}

// container returns what runs in a pod, with directories in the place of its volumes, and its environment.
func (k *kube) container(name string, pod podTemplate, ip string) (args, env []string) {
	k.Helper()
	dirs, secrets := map[string]string{}, map[string]bool{}
	for _, v := range pod.Spec.Volumes {
		object := "PersistentVolumeClaim/" + v.Claim.Name
		if v.Secret.Name != "" {
			object, secrets[v.Name] = "Secret/"+v.Secret.Name, true
		}
		if k.objects[object].Kind == "" {
			k.Fatalf("%s: there is no %s", name, object)
		}
		dirs[v.Name] = filepath.Join(k.volumes, v.Secret.Name+v.Claim.Name)
	}
	c := pod.Spec.Containers[0]
	mounted := func(path string) string {
		for _, m := range c.Mounts {
			rest, ok := strings.CutPrefix(path, m.Path)
			if !ok || rest != "" && rest[0] != '/' {
				continue
			}
			dir, known := dirs[m.Name]
			if !known { // of a template of claims
				dir = filepath.Join(k.volumes, m.Name+"-"+name)
			}
			if err := os.MkdirAll(dir, 0o700); err != nil {
				k.Fatal(err)
			}
			if err := applyFSGroup(dir, pod.Spec.Security.FSGroup, secrets[m.Name]); err != nil {
				k.Fatal(err)
			}
			return dir + rest
		}
		return path
	}
	args = []string{k.program}
	for _, a := range c.Args {
		if option, value, ok := strings.Cut(a, "="); ok {
			args = append(args, option+"="+mounted(value))
		} else {
			args = append(args, mounted(a))
		}
	}
	fields := map[string]string{"metadata.name": name, "metadata.namespace": "revokd", "status.podIP": ip}
	var expand []string
	for _, v := range c.Env {
		value := fields[v.From.Field.Path] + mounted(strings.NewReplacer(expand...).Replace(v.Value))
		expand = append(expand, "$("+v.Name+")", value)
		env = append(env, v.Name+"="+value)
	}
	for i, a := range args {
		args[i] = strings.NewReplacer(expand...).Replace(a)
	}
	return args, env
}

// applyFSGroup changes a volume as the kubelet does before it starts a pod.
func applyFSGroup(dir string, group int, readOnly bool) error {
	return filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		mode := info.Mode() | 0o440
		if !readOnly {
			mode |= 0o220
		}
		if info.IsDir() {
			mode |= fs.ModeSetgid | 0o110
		}
		return errors.Join(os.Chown(path, -1, group), os.Chmod(path, mode))
	})
}

// inside is a command on a host, with the names of the services.
func (k *kube) inside(h *netlab.Host, args ...string) []string {
	return append(append(h.Command(), "sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`, k.hosts), args...)
}

func (k *kube) env() []string {
	return []string{"HOME=" + k.base, "PATH=" + k.path + ":" + os.Getenv("PATH")}
}

// name writes the host names of the first n pods. The Service for clients leads to the pod with the number api.
func (k *kube) name(n, api int) {
	k.Helper()
	var names strings.Builder
	for i := range n {
		name := fmt.Sprint("revokd-", i)
		if k.pods[name] == nil {
			k.pods[name] = k.addHost()
		}
		fmt.Fprintf(&names, "%s %s.revokd.revokd.svc revokd.revokd.svc\n", k.pods[name].Addr, name)
	}
	fmt.Fprintf(&names, "%s revokd-api revokd-api.revokd.svc\n", k.pods[fmt.Sprint("revokd-", api)].Addr)
	if err := os.WriteFile(k.hosts, []byte(names.String()), 0o600); err != nil {
		k.Fatal(err)
	}
}

// launch starts a container, and waits until it listens.
func (k *kube) launch(h *netlab.Host, args, env []string) *agentproc.Process {
	k.Helper()
	ctx, cancel := context.WithTimeout(k.Context(), harness.Patience)
	defer cancel()
	p, err := agentproc.Start(ctx, agentproc.Config{
		Args: k.inside(h, args...), Env: append(k.env(), env...), Dir: k.dir, Unready: true,
	})
	if err != nil {
		k.Fatalf("%s: %v", args, err)
	}
	k.Cleanup(p.Kill)
	return p
}

// start starts the pods from one number to before another, and waits until all are ready.
func (k *kube) start(from, to int) {
	k.Helper()
	if to > len(k.pods) {
		k.name(to, 0)
	}
	envs := map[string][]string{}
	for i := from; i < to; i++ {
		name := fmt.Sprint("revokd-", i)
		args, env := k.container(name, k.objects["StatefulSet/revokd"].Spec.Template, k.pods[name].Addr.String())
		k.procs[name], envs[name] = k.launch(k.pods[name], args, env), env
	}
	for name, env := range envs {
		harness.WaitFor(k.T, name+" is ready", func() error {
			out, err := k.try(k.pods[name], "revokd health", env...) // as kubectl exec does
			return wrapOutput(out+k.procs[name].Stderr(), err)
		})
	}
}

// job runs a job to its end.
func (k *kube) job(name string, pod podTemplate) {
	k.Helper()
	h := k.pods["revokd-0"]
	args, env := k.container(name, pod, h.Addr.String())
	args = k.inside(h, args...)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env, cmd.Dir = append(k.env(), env...), k.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		k.Fatalf("%s: %v: %s", name, err, out)
	}
}

// block returns the commands of a section of the guide, from its block with this index. The first section has no
// heading of its own.
func (k *kube) block(heading string, index int) string {
	k.Helper()
	text, err := os.ReadFile("../../docs/operations/kubernetes.md")
	if err != nil {
		k.Fatal(err)
	}
	_, section, _ := strings.Cut("\n## \n"+string(text), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	blocks := strings.Split(section, "\n```sh\n")[1:]
	if index >= len(blocks) {
		k.Fatalf("the guide has %d blocks of commands under %q", len(blocks), heading)
	}
	block, _, _ := strings.Cut(blocks[index], "\n```\n")
	return block + "\n"
}

// prepare runs commands that need no node.
func (k *kube) prepare(script string) {
	k.Helper()
	if k.desk == nil {
		k.desk = k.addHost()
	}
	if out, err := k.try(k.desk, script); err != nil {
		k.Fatalf("%s: %v: %s", script, err, out)
	}
}

// sh runs commands of an admin and returns what they print.
func (k *kube) sh(script string) string {
	k.Helper()
	out, err := k.try(k.pods["revokd-0"], k.admin+script)
	if err != nil {
		k.Fatalf("%s: %v: %s", script, err, out)
	}
	return out
}

func (k *kube) try(h *netlab.Host, script string, env ...string) (string, error) {
	args := k.inside(h, "bash", "-euc", script)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env, cmd.Dir = append(k.env(), env...), k.dir
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// scrape reads the metrics of each pod as the ServiceMonitor says.
func (k *kube) scrape() {
	k.Helper()
	if k.objects["PrometheusRule/revokd"].Kind == "" {
		k.Error("there is no PrometheusRule beside the ServiceMonitor")
	}
	monitor := k.objects["ServiceMonitor/revokd"]
	end := monitor.Spec.Endpoints[0]
	selected := 0
	for _, o := range k.objects {
		if o.Kind == "Service" && o.Metadata.Labels["app.kubernetes.io/name"] == monitor.Spec.Selector["matchLabels"].(map[string]any)["app.kubernetes.io/name"] {
			selected++
			if o.Spec.Ports[0].Name != end.Port || o.Metadata.Name != "revokd" {
				k.Errorf("%s has no port %s", o.Metadata.Name, end.Port)
			}
		}
	}
	if selected != 1 || end.Scheme != "https" {
		k.Errorf("%d services are monitored, with %s", selected, end.Scheme)
	}
	at := func(s key) string { return filepath.Join(k.volumes, s.Name, s.Key) }
	var certs []tls.Certificate
	var token string
	if bearer := end.Authorization.Credentials; bearer.Name != "" {
		token = strings.TrimSpace(harness.ReadFile(k.T, at(bearer)))
	} else {
		cert, err := tls.LoadX509KeyPair(at(end.TLS.Cert.Secret), at(end.TLS.KeySecret))
		if err != nil {
			k.Fatal(err)
		}
		certs = append(certs, cert)
	}
	ca, err := os.ReadFile(at(end.TLS.CA.Secret))
	if err != nil {
		k.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	for name, h := range k.pods {
		config := &tls.Config{RootCAs: roots, Certificates: certs, ServerName: end.TLS.ServerName}
		transport := &http.Transport{TLSClientConfig: config, DialContext: h.Dial}
		req, err := http.NewRequestWithContext(k.Context(), http.MethodGet, "https://"+h.At(7950)+"/metrics", nil)
		if err != nil {
			k.Fatal(err)
		}
		if token != "" {
			req.Header.Set("Authorization", "Bearer "+token)
		}
		res, err := (&http.Client{Transport: transport, Timeout: 10 * time.Second}).Do(req)
		if err != nil {
			k.Fatal(err)
		}
		text, err := io.ReadAll(res.Body)
		res.Body.Close()
		transport.CloseIdleConnections()
		if err != nil || !strings.Contains(string(text), "\nrevokd_ready 1\n") {
			k.Errorf("%s: metrics: %v: %s", name, err, text)
		}
	}
}

// scrapeSidecar reads the metrics of a sidecar from another machine, as the PodMonitor says. That machine must not
// reach the API.
func (k *kube) scrapeSidecar(pod podTemplate, h *netlab.Host) {
	k.Helper()
	k.render("../sidecar/monitoring")
	if k.objects["NetworkPolicy/revokd-sidecar"].Kind != "" {
		k.Error("monitoring brings a NetworkPolicy by default, which would block the application's own traffic")
	}
	k.edit("../sidecar/monitoring/kustomization.yaml", "# - networkpolicy", "- networkpolicy")
	k.render("../sidecar/monitoring")

	monitor, policy := k.objects["PodMonitor/revokd-sidecar"].Spec, k.objects["NetworkPolicy/revokd-sidecar"].Spec
	monitored := monitor.Selector["matchLabels"].(map[string]any)
	for _, selector := range []map[string]any{monitored, policy.PodSelector.Labels} {
		for label, want := range selector {
			if got := pod.Metadata.Labels[label]; got != want {
				k.Errorf("the pod's label %s is %v, want %v", label, got, want)
			}
		}
	}
	port := pod.Spec.Sidecars[0].Ports[0]
	if name, allowed := monitor.PodEndpoints[0].Port, policy.Ingress[0].Ports[0].Port; name != port.Name ||
		allowed != port.Number {
		k.Errorf("the PodMonitor scrapes %s and the policy allows %d, want the sidecar's port %v", name, allowed, port)
	}

	transport := &http.Transport{DialContext: k.desk.Dial, DisableKeepAlives: true}
	prometheus := &http.Client{Transport: transport, Timeout: harness.Patience}
	res, err := prometheus.Get("http://" + h.At(port.Number) + "/metrics")
	if err != nil {
		k.Fatal(err)
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil || !strings.Contains(string(text), "\nrevokd_sidecar_writes_failed_total ") {
		k.Errorf("GET /metrics: %v: %s; want the sidecar's failed writes", err, text)
	}
	for _, addr := range []string{h.At(7950), h.At(port.Number)} {
		if out, err := k.try(k.desk, "revokd block --user dave --timeout 1s --addr http://"+addr); err == nil {
			k.Errorf("a write from another machine at %s: %s; want a failure", addr, out)
		}
	}
}
