//go:build long

package e2e_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/revokd/revokd/internal/testkit/e2e"
)

// kube runs what Kubernetes would make of the manifests. Each pod is a host of a lab, a volume is a directory, and
// /etc/hosts of the pods has the names of the services.
type kube struct {
	*testing.T
	lab         *lab
	program     string
	base        string // a copy of deploy/kubernetes
	volumes     string
	hosts, path string
	objects     map[string]manifest // by kind and name
	pods        map[string]*host
	procs       []*e2e.Process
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
		Claims    []manifest `yaml:"volumeClaimTemplates"`
		Endpoints []struct {
			Port, Scheme string
			TLS          struct {
				ServerName string `yaml:"serverName"`
				CA, Cert   struct{ Secret key }
				KeySecret  key `yaml:"keySecret"`
			} `yaml:"tlsConfig"`
		}
	}
}

type key struct{ Name, Key string }

type podTemplate struct {
	Metadata struct{ Labels map[string]any }
	Spec     struct {
		Containers []struct {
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
			Ports  []struct{ Name, Protocol string }
			Mounts []struct {
				Name string
				Path string `yaml:"mountPath"`
			} `yaml:"volumeMounts"`
		}
		Volumes []struct {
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

// TestKubernetesBase follows docs/guide/kubernetes.md with the real program, from the setup to the return from a backup.
func TestKubernetesBase(t *testing.T) {
	k := newKube(t)
	k.guide("")
	k.render("")
	set := k.objects["StatefulSet/revokd"]
	k.agree(set)
	k.start(set, 0, 3)
	k.guide("Commands")
	k.sh("revokd revoke --issuer " + issuer + " --subject alice")

	k.run("backup", k.objects["CronJob/revokd-backup"].Spec.JobTemplate.Spec.Template)

	k.guide("Monitoring")
	k.render("monitoring")
	k.scrape()

	k.edit("kustomization.yaml", "count: 3", "count: 5")
	k.render("")
	set = k.objects["StatefulSet/revokd"]
	k.start(set, 3, set.Spec.Replicas)
	k.guide("Grow")
	if out := k.sh("revokd voters"); !strings.Contains(out, "revokd-4") {
		t.Errorf("the cluster has not grown: %s", out)
	}

	for _, p := range k.procs {
		p.Kill()
	}
	lost, err := filepath.Glob(filepath.Join(k.volumes, "data-*"))
	if err != nil || len(lost) != 5 {
		t.Fatalf("data: %v %v", lost, err)
	}
	for _, dir := range lost {
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
	}
	k.read(k.file("restore/job.yaml"))
	k.run("restore", k.objects["Job/revokd-restore"].Spec.Template)
	k.start(set, 0, 5)
	// The logout of one user, with its two parts.
	if out := k.sh("revokd status"); !regexp.MustCompile(`(?m)^records +3 of`).MatchString(out) {
		t.Errorf("what was revoked before the backup is not there: %s", out)
	}
}

func newKube(t *testing.T) *kube {
	dir := t.TempDir()
	k := &kube{
		T: t, lab: newLab(t), program: program(t, ""), objects: map[string]manifest{}, pods: map[string]*host{},
		base: filepath.Join(dir, "base"), volumes: filepath.Join(dir, "volumes"), hosts: filepath.Join(dir, "hosts"), path: filepath.Join(dir, "bin"),
	}
	if err := os.CopyFS(k.base, os.DirFS("../../../deploy/kubernetes")); err != nil {
		t.Fatal(err)
	}
	// What kubectl does in the guide the test does itself.
	for name, content := range map[string]string{
		filepath.Join(k.path, "kubectl"):      "#!/bin/sh\n",
		filepath.Join(k.base, "issuers.json"): `{"issuers":[{"issuer":"` + issuer + `","discovery":true}]}`,
		k.hosts:                               "",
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

func (k *kube) file(name string) []byte {
	k.Helper()
	b, err := os.ReadFile(filepath.Join(k.base, name))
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
	if err := os.WriteFile(filepath.Join(k.base, name), []byte(strings.Replace(text, from, to, 1)), 0o600); err != nil {
		k.Fatal(err)
	}
}

// render reads what kustomize makes of a directory, and makes the volumes of its secrets.
func (k *kube) render(dir string) {
	k.Helper()
	cmd := exec.Command("go", "tool", "-modfile=tools/deploy/go.mod", "kustomize", "build", filepath.Join(k.base, dir))
	cmd.Dir = filepath.Join("..", "..", "..")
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
		if o.Metadata.Namespace != "revokd" {
			k.Errorf("%s/%s is in namespace %q", o.Kind, o.Metadata.Name, o.Metadata.Namespace)
		}
		k.objects[o.Kind+"/"+o.Metadata.Name] = o
		for name, text := range o.Data {
			content, err := base64.StdEncoding.DecodeString(text)
			path := filepath.Join(k.volumes, o.Metadata.Name, name)
			if err := errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600)); err != nil {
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
	dirs := map[string]string{}
	for _, v := range pod.Spec.Volumes {
		object := "PersistentVolumeClaim/" + v.Claim.Name
		if v.Secret.Name != "" {
			object = "Secret/" + v.Secret.Name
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

// inside is a command on a host, with the names of the services.
func (k *kube) inside(h *host, args ...string) []string {
	return append(append(h.command(), "sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`, k.hosts), args...)
}

func (k *kube) env() []string {
	return []string{"HOME=" + k.base, "PATH=" + k.path + ":" + os.Getenv("PATH")}
}

// start starts the pods from one number to before another, and waits until all are ready.
func (k *kube) start(set manifest, from, to int) {
	k.Helper()
	var names strings.Builder
	for i := range to {
		name := fmt.Sprint(set.Metadata.Name, "-", i)
		if k.pods[name] == nil {
			k.pods[name] = k.lab.add()
		}
		fmt.Fprintf(&names, "%s %s.revokd.revokd.svc revokd.revokd.svc revokd-api revokd-api.revokd.svc\n", k.pods[name].addr, name)
	}
	if err := os.WriteFile(k.hosts, []byte(names.String()), 0o600); err != nil {
		k.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(k.Context(), patience)
	defer cancel()
	var started []*e2e.Process
	for i := from; i < to; i++ {
		name := fmt.Sprint(set.Metadata.Name, "-", i)
		h := k.pods[name]
		args, env := k.container(name, set.Spec.Template, h.addr.String())
		p, err := e2e.Start(ctx, e2e.Config{Args: k.inside(h, args...), Env: append(k.env(), env...), Dir: k.base, Unready: true})
		if err != nil {
			k.Fatalf("%s: %v", name, err)
		}
		k.Cleanup(p.Kill)
		started = append(started, p)
	}
	k.procs = append(k.procs, started...)
	for i := from; i < to; i++ {
		name := fmt.Sprint(set.Metadata.Name, "-", i)
		h := k.pods[name]
		_, env := k.container(name, set.Spec.Template, h.addr.String())
		waitFor(k.T, "a pod is ready", func() error {
			out, err := k.try(h, "revokd health", env...) // as kubectl exec does
			if err != nil {
				return fmt.Errorf("%w: %s\n%s", err, out, started[i-from].Stderr())
			}
			return nil
		})
	}
}

// run runs a job to its end.
func (k *kube) run(name string, pod podTemplate) {
	k.Helper()
	h := k.pods["revokd-0"]
	args, env := k.container(name, pod, h.addr.String())
	args = k.inside(h, args...)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env, cmd.Dir = append(k.env(), env...), k.base
	if out, err := cmd.CombinedOutput(); err != nil {
		k.Fatalf("%s: %v: %s", name, err, out)
	}
}

// block returns the commands of a section of the guide; the first has no heading of its own.
func (k *kube) block(heading string) string {
	k.Helper()
	text, err := os.ReadFile("../../../docs/guide/kubernetes.md")
	if err != nil {
		k.Fatal(err)
	}
	_, section, ok := strings.Cut("\n## \n"+string(text), "\n## "+heading+"\n")
	_, block, shell := strings.Cut(section, "\n```sh\n")
	block, _, _ = strings.Cut(block, "\n```\n")
	if !ok || !shell {
		k.Fatalf("the guide has no commands under %q", heading)
	}
	return block + "\n"
}

// admin is what the guide says before other commands: kubectl leads them to loopback of a pod.
func (k *kube) admin() string { return k.block("Commands") }

func (k *kube) guide(heading string) {
	k.Helper()
	if heading == "" {
		h := k.lab.add()
		if out, err := k.try(h, k.block(heading)); err != nil {
			k.Fatalf("%v: %s", err, out)
		}
		return
	}
	k.sh(k.block(heading))
}

// sh runs commands of an admin and returns what they print.
func (k *kube) sh(script string) string {
	k.Helper()
	out, err := k.try(k.pods["revokd-0"], k.admin()+script)
	if err != nil {
		k.Fatalf("%s: %v: %s", script, err, out)
	}
	return out
}

func (k *kube) try(h *host, script string, env ...string) (string, error) {
	args := k.inside(h, "bash", "-euc", script)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env, cmd.Dir = append(k.env(), env...), k.base
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// scrape reads the metrics of each pod as the ServiceMonitor says.
func (k *kube) scrape() {
	k.Helper()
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
	cert, err := tls.LoadX509KeyPair(at(end.TLS.Cert.Secret), at(end.TLS.KeySecret))
	if err != nil {
		k.Fatal(err)
	}
	ca, err := os.ReadFile(at(end.TLS.CA.Secret))
	if err != nil {
		k.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	for name, h := range k.pods {
		config := &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{cert}, ServerName: end.TLS.ServerName}
		transport := &http.Transport{TLSClientConfig: config, DialContext: h.dial}
		res, err := (&http.Client{Transport: transport, Timeout: 10 * time.Second}).Get("https://" + h.at(7950) + "/metrics")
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
