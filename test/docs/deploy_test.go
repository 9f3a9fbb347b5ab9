package docs

import (
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/test/internal/manifest"
)

// agentFiles has the program parse a command line of an agent, and returns the files that it names.
func agentFiles(t *testing.T, where string, args []string) (files []string) {
	t.Helper()
	if len(args) < 2 || args[0] != "agent" {
		t.Fatalf("%s: arguments = %q, want agent and its flags", where, args)
	}

	cmd := manifest.AgentCommand(t)
	if err := cmd.ParseFlags(args[1:]); err != nil {
		t.Fatalf("%s: ParseFlags: %v", where, err)
	}
	if rest := cmd.Flags().Args(); len(rest) > 0 {
		t.Errorf("%s has the arguments %q, want only flags", where, rest)
	}

	cmd.Flags().Visit(func(f *pflag.Flag) {
		if f.Value.Type() == "file" {
			files = append(files, f.Value.String())
		}
	})
	return files
}

// The Kubernetes manifests give the agents valid settings, mount files that setup creates, and select the right pods.
func TestKubernetes(t *testing.T) {
	dir := filepath.Join(manifest.DeployDir, "kubernetes")
	kustomization := manifest.Documents(t, filepath.Join(dir, "kustomization.yaml"))[0]
	base := filepath.Join(dir, "base")
	baseKustomization := manifest.Documents(t, filepath.Join(base, "kustomization.yaml"))[0]
	resources := manifest.Texts(manifest.At(t, baseKustomization, "resources"))
	entries, err := filepath.Glob(filepath.Join(base, "*.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if name := filepath.Base(e); name != "kustomization.yaml" && !slices.Contains(resources, name) {
			t.Errorf("resources of the base = %q, want %s among them", resources, name)
		}
	}

	kinds := map[string]manifest.Object{}
	for _, name := range resources {
		for _, o := range manifest.Documents(t, filepath.Join(base, name)) {
			kinds[manifest.At(t, o, "kind").(string)+"/"+manifest.At(t, o, "metadata", "name").(string)] = o
		}
	}
	want := []string{
		"CronJob/revokd-backup", "NetworkPolicy/revokd", "PersistentVolumeClaim/revokd-backup", "PodDisruptionBudget/revokd",
		"Service/revokd", "Service/revokd-api", "ServiceAccount/revokd", "StatefulSet/revokd",
	}
	if got := slices.Sorted(maps.Keys(kinds)); !slices.Equal(got, want) {
		t.Errorf("objects of the base = %q, want %q", got, want)
	}

	// Nodes must find each other before they are ready, and each selector must match their pods.
	set := kinds["StatefulSet/revokd"]
	if manifest.At(t, set, "spec", "serviceName") != "revokd" ||
		manifest.At(t, kinds["Service/revokd"], "spec", "publishNotReadyAddresses") != true {
		t.Error("want serviceName revokd in the StatefulSet, and publishNotReadyAddresses in that Service")
	}
	for kind, where := range map[string][]any{
		"Service/revokd": {"spec", "selector"}, "Service/revokd-api": {"spec", "selector"}, "PodDisruptionBudget/revokd": {"spec", "selector", "matchLabels"},
		"NetworkPolicy/revokd": {"spec", "podSelector", "matchLabels"}, "StatefulSet/revokd": {"spec", "selector", "matchLabels"},
	} {
		pods := manifest.At(t, set, "spec", "template", "metadata", "labels").(manifest.Object)
		selects := manifest.At(t, kinds[kind], where...).(manifest.Object)
		if !maps.Equal(selects, pods) || len(pods) == 0 {
			t.Errorf("%s selects %v, want the labels of the pods: %v", kind, selects, pods)
		}
	}

	container := manifest.At(t, set, "spec", "template", "spec", "containers", 0)
	pod := manifest.At(t, set, "spec", "template", "spec")
	if got := manifest.At(t, pod, "enableServiceLinks"); got != false {
		t.Errorf("enableServiceLinks = %v, want false: its variables look like settings", got)
	}
	if got := manifest.At(t, container, "imagePullPolicy"); got != "IfNotPresent" {
		t.Errorf("imagePullPolicy = %v, want IfNotPresent", got)
	}
	preferred := manifest.At(t, pod, "affinity", "podAntiAffinity", "preferredDuringSchedulingIgnoredDuringExecution")
	if n := len(preferred.([]any)); n != 1 {
		t.Errorf("%d preferred anti-affinities, want 1: a required one leaves pods pending on two workers", n)
	}

	// DNS may be at an address of the node, which no selector finds.
	egress := manifest.At(t, kinds["NetworkPolicy/revokd"], "spec", "egress").([]any)
	dns := slices.ContainsFunc(egress, func(rule any) bool {
		_, narrow := rule.(manifest.Object)["to"]
		return !narrow && manifest.At(t, rule, "ports", 0, "port") == 53
	})
	if !dns {
		t.Error("the network policy blocks NodeLocal DNSCache")
	}

	// Run setup as the comment in the kustomization says. It must create every file of the Secrets.
	made := t.TempDir()
	setup := []string{"setup", "--cluster", "prod", "--out", filepath.Join(made, "cluster")}
	for _, n := range []string{"revokd-0", "revokd-1", "revokd-2", "revokd-3", "revokd-4"} {
		setup = append(setup, "--node", n+"="+n+".revokd.revokd.svc")
	}
	if code, _, stderr := command(nil, setup...); code != cmdutil.ExitOK {
		t.Fatalf("setup: exit code %d, want 0: %s", code, stderr)
	}

	keys := map[string]bool{}
	admins := manifest.Texts(manifest.At(t, kustomization, "secretGenerator", 1, "files"))
	nodeFiles := manifest.Texts(manifest.At(t, kustomization, "secretGenerator", 0, "files"))
	for _, entry := range append(nodeFiles, admins...) {
		key, file, renamed := strings.Cut(entry, "=")
		if !renamed {
			file = entry
		}
		keys[key] = true
		if _, err := os.Stat(filepath.Join(made, filepath.FromSlash(file))); err != nil {
			t.Errorf("setup does not make what the secret takes: %v", err)
		}
	}
	if count := manifest.At(t, kustomization, "replicas", 0, "count"); count != 3 {
		t.Errorf("replicas = %d, want 3", count)
	}

	secretDir := filepath.Join(dir, "secret")
	secretKeys := map[string]bool{}
	withSecret := manifest.Documents(t, filepath.Join(secretDir, "kustomization.yaml"))[0]
	for _, key := range manifest.Texts(manifest.At(t, withSecret, "secretGenerator", 0, "files")) {
		secretKeys[key] = true
	}

	// Expand each pod's environment as the kubelet does, in both overlays. The files that it names must be mounted.
	grace := time.Duration(manifest.At(t, pod, "terminationGracePeriodSeconds").(int)) * time.Second
	checkPod := func(dir, node string, keys map[string]bool) {
		fields := map[string]string{"metadata.name": node, "metadata.namespace": "revokd", "status.podIP": "10.0.0.1"}
		var environ, expand []string
		for _, v := range slices.Concat(manifest.At(t, container, "env").([]any), manifest.AddedEnv(t, dir)) {
			name, value := manifest.At(t, v, "name").(string), ""
			if text, ok := v.(manifest.Object)["value"].(string); ok {
				value = strings.NewReplacer(expand...).Replace(text)
			} else {
				value = fields[manifest.At(t, v, "valueFrom", "fieldRef", "fieldPath").(string)]
			}
			if value == "" || strings.Contains(value, "$(") {
				t.Errorf("%s=%s, want a value that refers only to earlier variables", name, value)
			}
			expand = append(expand, "$("+name+")", value)
			if strings.HasPrefix(name, cmdutil.EnvPrefix) {
				environ = append(environ, name+"="+value)
			}
			if name == "REVOKD_SHUTDOWN_DELAY" {
				if d, err := time.ParseDuration(value); err != nil || d+30*time.Second > grace {
					t.Errorf("shutdown delay = %s, want at least 30s less than the grace period of %s", value, grace)
				}
			}
		}
		if !slices.Contains(environ, "REVOKD_FIRST_VOTERS=revokd-0,revokd-1,revokd-2") {
			t.Errorf("%s does not name the first voters: %q", node, environ)
		}
		for _, file := range manifest.EnvironFiles(t, "statefulset.yaml", environ) {
			if key, ok := strings.CutPrefix(file, "/secrets/"); ok && !keys[key] {
				t.Errorf("%s: the secret has no %s", node, key)
			} else if !ok && file != "/data" {
				t.Errorf("%s: nothing is mounted at %s", node, file)
			}
		}
	}
	for _, node := range []string{"revokd-0", "revokd-1", "revokd-2", "revokd-3", "revokd-4"} {
		checkPod(dir, node, keys)
		checkPod(secretDir, node, secretKeys)
	}

	for _, probe := range []string{"startupProbe", "livenessProbe", "readinessProbe"} {
		want := "/healthz"
		if probe == "readinessProbe" {
			want = "/readyz?fallback=true"
		}
		get := manifest.At(t, container, probe, "httpGet")
		if manifest.At(t, get, "path") != want || manifest.At(t, get, "scheme") != "HTTPS" {
			t.Errorf("%s gets %v, want %s over HTTPS", probe, get, want)
		}
	}
}

// The systemd unit has a valid command line, and the settings that the agent depends on.
func TestSystemd(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(manifest.DeployDir, "systemd", "revokd.service"))
	if err != nil {
		t.Fatal(err)
	}

	unit := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && !strings.HasPrefix(line, "#") {
			unit[key] = value
		}
	}
	args := strings.Fields(unit["ExecStart"])
	if len(args) == 0 || path.Base(args[0]) != "revokd" {
		t.Fatalf("ExecStart=%s, want revokd", unit["ExecStart"])
	}
	agentFiles(t, "revokd.service", args[1:])

	if unit["StartLimitIntervalSec"] != "0" {
		t.Errorf("StartLimitIntervalSec=%s, want 0: the node's address may come up late", unit["StartLimitIntervalSec"])
	}
	if families := unit["RestrictAddressFamilies"]; !strings.Contains(families, "AF_NETLINK") {
		t.Errorf("RestrictAddressFamilies=%s, want AF_NETLINK too: net.InterfaceAddrs needs it", families)
	}
	if unit["ProcSubset"] != "" {
		t.Errorf("ProcSubset=%s, want none: it hides files that the agent reads", unit["ProcSubset"])
	}
	if unit["Type"] != "notify" || unit["WatchdogSec"] == "" || !strings.Contains(unit["ExecReload"], "-HUP") {
		t.Errorf("Type=%s WatchdogSec=%s ExecReload=%s, want notify, a watchdog and SIGHUP",
			unit["Type"], unit["WatchdogSec"], unit["ExecReload"])
	}
}

// The packages' config.yaml offers four settings in comments. Each is valid and takes effect when it is uncommented.
func TestPackagedSettings(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(manifest.DeployDir, "package", "config.yaml"))
	if err != nil {
		t.Fatal(err)
	}

	choices := regexp.MustCompile(`(?m)^#([a-z-]+):`).FindAllSubmatchIndex(text, -1)
	if len(choices) != 4 {
		t.Errorf("config.yaml has %d commented settings, want 4", len(choices))
	}
	for _, at := range choices {
		name := string(text[at[2]:at[3]])
		file := filepath.Join(t.TempDir(), "config.yaml")
		if err := os.WriteFile(file, slices.Delete(slices.Clone(text), at[0], at[0]+1), 0o600); err != nil {
			t.Fatal(err)
		}
		code, out, errs := command(nil, "config", "print", "--config", file)
		if code != 0 || !regexp.MustCompile(`(?m)^`+name+` .*config\.yaml:\d+$`).MatchString(out) {
			t.Errorf("config print: exit code %d, want 0 and %s from config.yaml: %s%s", code, name, out, errs)
		}
	}
}

// Each variable that a build sets with -X exists. The linker would silently ignore a wrong name.
func TestReleaseStamps(t *testing.T) {
	source, err := os.ReadFile("../../cmd/revokd/main.go")
	if err != nil {
		t.Fatal(err)
	}

	for _, file := range []string{"../../.ci/dist", "../../Makefile", "../../Dockerfile"} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		stamps := regexp.MustCompile(`-X main\.(\w+)=`).FindAllSubmatch(text, -1)
		if len(stamps) == 0 {
			t.Errorf("%s has no -X flag, want at least one", file)
		}
		for _, m := range stamps {
			if !regexp.MustCompile(`(?m)^\t` + string(m[1]) + ` += ""`).Match(source) {
				t.Errorf("%s: there is no main.%s", file, m[1])
			}
		}
	}
}
