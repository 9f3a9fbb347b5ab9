package docs

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"testing"

	"github.com/revokd/revokd/test/internal/manifest"
)

const generatedRules = `# Generated from deploy/prometheus/alerts.yml:
# go test ./test/docs -run TestPrometheusRule -update
`

const prometheusRuleHeader = generatedRules + `apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {name: revokd}
spec:
`

// TestPrometheusRule compares the alert rules for Kubernetes with their source. Kustomize cannot include a file in a
// field, and a chart cannot read one outside its directory, so both have a copy.
func TestPrometheusRule(t *testing.T) {
	source := filepath.Join(manifest.DeployDir, "prometheus", "alerts.yml")
	path := filepath.Join(manifest.DeployDir, "kubernetes", "alerts", "prometheusrule.yaml")
	rules, err := os.ReadFile(source)
	if err != nil {
		t.Fatal(err)
	}

	for file, want := range map[string]string{
		path: prometheusRuleHeader + regexp.MustCompile(`(?m)^.`).ReplaceAllString(string(rules), "  $0"),
		filepath.Join(manifest.DeployDir, "helm", "revokd", "files", "alerts.yml"): generatedRules + string(rules),
	} {
		if *updateDocs {
			if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := os.ReadFile(file); err != nil || string(got) != want {
			t.Fatalf("%s differs from %s (%v): go test ./test/docs -run TestPrometheusRule -update", file, source, err)
		}
	}

	spec := manifest.At(t, manifest.Documents(t, path)[0], "spec")
	if !reflect.DeepEqual(spec, manifest.Documents(t, source)[0]) {
		t.Errorf("the spec of %s parses as %v, want the rules of %s", path, spec, source)
	}
}
