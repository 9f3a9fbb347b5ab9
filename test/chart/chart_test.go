//go:build long && unix

// Package chart_test renders the Helm chart and compares it with the Kustomize files. It needs helm, promtool
// and the git history.
package chart_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/revokd/revokd/test/internal/manifest"
)

const (
	chartDir  = manifest.DeployDir + "/helm/revokd"
	allValues = "testdata/chart-values.yaml"
)

func helm(args ...string) (string, error) {
	out, err := exec.Command("helm", args...).CombinedOutput()
	return string(out), err
}

// render returns the objects of a release in the namespace auth, by kind and name.
func render(t *testing.T, release string, args ...string) map[string]manifest.Object {
	t.Helper()
	return renderChart(t, chartDir, release, args...)
}

func renderChart(t *testing.T, dir, release string, args ...string) map[string]manifest.Object {
	t.Helper()
	out, err := helm(append([]string{"template", release, dir, "--namespace", "auth"}, args...)...)
	if err != nil {
		t.Fatalf("helm template %q: %v: %s", args, err, out)
	}
	path := filepath.Join(t.TempDir(), "rendered.yaml")
	if err := os.WriteFile(path, []byte(out), 0o600); err != nil {
		t.Fatal(err)
	}
	return objectsIn(t, path)
}

func objectsIn(t *testing.T, paths ...string) map[string]manifest.Object {
	t.Helper()
	objects := map[string]manifest.Object{}
	for _, path := range paths {
		for _, o := range manifest.Documents(t, path) {
			objects[fmt.Sprint(o["kind"], "/", manifest.At(t, o, "metadata", "name"))] = o
		}
	}
	return objects
}

// leaves returns a line with the path and the value of each scalar in v.
func leaves(path string, v any) (lines []string) {
	switch v := v.(type) {
	case manifest.Object:
		for key, child := range v {
			lines = append(lines, leaves(path+"."+key, child)...)
		}
	case []any:
		for i, child := range v {
			lines = append(lines, leaves(fmt.Sprint(path, ".", i), child)...)
		}
	}
	if len(lines) == 0 {
		return []string{fmt.Sprintf("%s=%#v", path, v)}
	}
	return lines
}

// expectAgreement compares two trees, apart from the leaves that match the regular expression except.
func expectAgreement(t *testing.T, name string, chart, kustomize any, except string) {
	t.Helper()
	excepted := regexp.MustCompile(except)
	sides := map[string][]string{"Helm": leaves(name, chart), "Kustomize": leaves(name, kustomize)}
	for side, other := range map[string]string{"Helm": "Kustomize", "Kustomize": "Helm"} {
		for _, line := range sides[side] {
			if !slices.Contains(sides[other], line) && !excepted.MatchString(line) {
				t.Errorf("only %s has %s", side, line)
			}
		}
	}
}

// The chart passes helm lint --strict, with all values set and with a restore.
func TestChartLint(t *testing.T) {
	for _, values := range []string{"--values=" + allValues, "--set=jwt.keyFiles={jwt.key},restore.from=/dev/stdin"} {
		if out, err := helm("lint", "--strict", chartDir, values); err != nil {
			t.Errorf("helm lint %s: %v: %s", values, err, out)
		}
	}
}

// The chart's defaults give the same cluster as the overlay deploy/kubernetes/secret.
func TestChartAgreesWithKustomize(t *testing.T) {
	const dir = manifest.DeployDir + "/kubernetes/"
	var files []string
	for _, name := range manifest.Texts(manifest.Documents(t, dir+"base/kustomization.yaml")[0]["resources"]) {
		files = append(files, dir+"base/"+name)
	}
	base := objectsIn(t, files...)
	node := manifest.At(t, base["StatefulSet/revokd"], "spec", "template", "spec", "containers", 0).(manifest.Object)
	node["env"] = append(node["env"].([]any), manifest.AddedEnv(t, dir+"secret")...)

	const (
		// The selectors of an existing StatefulSet cannot get these labels.
		ofReleases = `io/(instance|component)=|^CronJob.*io/name=`
		ofOverlays = `\.image=|\.replicas=3|^CronJob.*\.env\.0\.`
	)
	chart := render(t, "revokd", "--set=jwt.issuersFile=issuers.json", "--skip-tests")
	for name, o := range base {
		expectAgreement(t, name, chart[name]["spec"], o["spec"], ofReleases+"|"+ofOverlays)
	}
	for name := range chart {
		if base[name] == nil && !strings.HasPrefix(name, "Job/revokd-bind-") {
			t.Errorf("only Helm has %s", name)
		}
	}

	sidecar := func(path string) any {
		return manifest.At(t, manifest.Documents(t, path)[0], "spec", "template", "spec", "initContainers", 0)
	}
	expectAgreement(t, "sidecar",
		sidecar(manifest.DeployDir+"/helm/sidecar.yaml"), sidecar(dir+"sidecar/deployment.yaml"),
		`\.image|\.runAs(User|Group)|\.env\.3\.|Mounts\.0\.name`) // env.3 names the keys
}

// Each value in the file reaches the manifests unchanged, and none of them names another namespace or a user id.
func TestChartValues(t *testing.T) {
	var rendered []string
	for name, o := range render(t, "shop", "--values", allValues) {
		rendered = append(rendered, leaves(name, o)...)
		if got := manifest.At(t, o, "metadata", "namespace"); got != "auth" || !strings.Contains(name, "/shop-revokd") {
			t.Errorf("%s is in %s, want the release's name and namespace", name, got)
		}
	}
	all := strings.Join(rendered, "\n") + "\n"

	for _, line := range leaves("", manifest.Documents(t, allValues)[0]) {
		if _, value, _ := strings.Cut(line, "="); value != "<nil>" && !strings.Contains(all, "="+value+"\n") {
			t.Errorf("the manifests lack %s", line)
		}
	}
	unwanted := regexp.MustCompile(`.*(runAsUser|runAsGroup|fsGroup=|value="json"|\.revokd\.svc|Templates.*labels).*`)
	if lines := unwanted.FindAllString(all, -1); lines != nil {
		t.Errorf("the manifests have %q, want none of these", lines)
	}
}

// Each way to name the signer of tokens becomes a setting that the program has.
func TestChartSettings(t *testing.T) {
	for value, want := range map[string]string{
		"noIssuer=true":                     "REVOKD_NO_ISSUER=true",
		"keyFiles={a,b}":                    "REVOKD_JWT_SECRET_FILE=/secrets/a,/secrets/b",
		"issuer=https://id.example":         "REVOKD_ISSUER=https://id.example",
		"jwksURL=https://id.example/keys":   "REVOKD_JWKS_URL=https://id.example/keys",
		"keyFiles={a},jwt.tokenLifetime=7d": "REVOKD_TOKEN_LIFETIME=7d",
	} {
		set := render(t, "revokd", "--set=jwt."+value)["StatefulSet/revokd"]
		var environ []string
		for _, v := range manifest.At(t, set, "spec", "template", "spec", "containers", 0, "env").([]any) {
			environ = append(environ, fmt.Sprint(v.(manifest.Object)["name"], "=", v.(manifest.Object)["value"]))
		}

		manifest.EnvironFiles(t, value, environ)
		if !slices.Contains(environ, want) {
			t.Errorf("jwt.%s gives %q, want %s", value, environ, want)
		}
	}
}

// The backups and voters of another release neither raise nor hide an alert. Sidecars, which are in other jobs, do.
func TestChartAlerts(t *testing.T) {
	const release = `{job="shop-revokd", namespace="auth"}`
	expressions := map[any]string{}
	rules := render(t, "shop", "--values", allValues)["PrometheusRule/shop-revokd"]
	for _, rule := range manifest.At(t, rules, "spec", "groups", 0, "rules").([]any) {
		expr := manifest.At(t, rule, "expr").(string)
		expressions[manifest.At(t, rule, "alert")] = expr
		if strings.Contains(expr, "}{") {
			t.Errorf("%s has two selectors in a row", expr)
		}
	}

	for alert, want := range map[string]int{
		"RevokdDown": 1, "RevokdAbsent": 1, "RevokdBackupOld": 2, "RevokdVotersDiffer": 2, "RevokdLogoutsLost": 0,
	} {
		if expr := expressions[alert]; expr == "" || strings.Count(expr, release) != want {
			t.Errorf("%s is %q, want %s %d times", alert, expr, release, want)
		}
	}
}

// Missing, conflicting or misspelled values fail with a message that names the mistake.
func TestChartRefusesBadValues(t *testing.T) {
	const key = "--set=jwt.keyFiles={a},"
	for args, want := range map[string]string{
		"revokd": "exactly one of",
		"revokd " + key + "jwt.issuer=https://id.example":     "exactly one of",
		"revokd " + key + "jwt.noIssuer=true":                 "exactly one of",
		"revokd --set=jwt.noIssuer=false":                     "jwt.noIssuer=true",
		"revokd --set=jwt.issuersFile=a,jwt.tokenLifetime=7d": "max_token_lifetime",
		"revokd --set=jwt.issuer=id.example":                  "/jwt/issuer",
		"revokd " + key + "replicas=2":                        "/replicas",
		"revokd " + key + "replicaCount=5":                    "replicaCount",
		"revokd " + key + "restore.form=/backup":              "form",
		"revokd " + key + "clusterDomain=.local":              "/clusterDomain",
		"revokd " + key + "fullnameOverride=Auth":             "fullnameOverride",
		"revokd " + key + "service.type=ExternalName":         "/service/type",
		"revokd " + key + "service.nodePort=30950":            "service.type",
		"a.b " + key: "the release's name",
	} {
		out, err := helm(slices.Concat([]string{"template"}, strings.Fields(args), []string{chartDir})...)
		if err == nil || !strings.Contains(out, want) {
			t.Errorf("helm template %s = %v: %s; want an error with %q", args, err, out, want)
		}
	}
}

// helm test asks each node for its health, and fails if one more failure would lose the quorum.
func TestChartTestPods(t *testing.T) {
	objects := render(t, "revokd", someKey)
	for _, pod := range []string{"Pod/revokd-test-0", "Pod/revokd-test-2"} {
		got := strings.Join(leaves("", objects[pod]), "\n")
		for _, want := range []string{`args.0="health"`, `name="REVOKD_FAIL_ON"`, `value="quorum_at_risk"`} {
			if !strings.Contains(got, want) {
				t.Errorf("%s has:\n%s\nwant %s", pod, got, want)
			}
		}
	}
}

// fullnameOverride replaces the release's name everywhere but in the label that tells releases apart.
func TestChartFullnameOverride(t *testing.T) {
	for _, values := range []string{"monitoring.enabled=true", "restore.from=/backup"} {
		for name, o := range render(t, "shop", someKey, "--set=fullnameOverride=denylist,"+values) {
			if !strings.Contains(name, "denylist") {
				t.Errorf("there is %s, want only names with denylist", name)
			}
			for _, line := range leaves(name, o) {
				if strings.Contains(line, "shop") && !strings.HasSuffix(line, `app.kubernetes.io/instance="shop"`) {
					t.Errorf("%s has the release's name", line)
				}
			}
		}
	}
}

// The settings under service reach the Service for clients and the backups that use it, but not the headless Service.
func TestChartService(t *testing.T) {
	const file = "testdata/service-values.yaml"
	objects := render(t, "revokd", someKey, "--values", file)

	want := manifest.Documents(t, file)[0]["service"].(manifest.Object)
	got := leaves("", objects["Service/revokd-api"])
	for key, value := range want {
		path := ".spec." + key
		switch key {
		case "labels":
			path = ".metadata.labels"
		case "port", "nodePort":
			path = ".spec.ports.0." + key
		}
		for _, line := range leaves(path, value) {
			if !slices.Contains(got, line) {
				t.Errorf("the Service has %q, want %s", got, line)
			}
		}
	}

	backup := manifest.At(t, objects["CronJob/revokd-backup"], "spec", "jobTemplate", "spec", "template", "spec")
	args := manifest.Texts(manifest.At(t, backup, "containers", 0, "args"))
	if !slices.Contains(args, "--addr=https://revokd-api:443") {
		t.Errorf("the backup has the arguments %q, want the Service's port", args)
	}
	if plain := render(t, "revokd", someKey)["Service/revokd"]; !reflect.DeepEqual(objects["Service/revokd"], plain) {
		t.Errorf("the headless Service is %v, want %v", objects["Service/revokd"], plain)
	}
}
