//go:build long && unix

package chart_test

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/manifest"
)

const monitored = someKey + ",monitoring.enabled=true"

// nodeLabels returns the labels that Prometheus gives to the series of a release's nodes.
func nodeLabels(t *testing.T, release, namespace string, args ...string) string {
	t.Helper()
	monitor := render(t, release, append(args, monitored, "--namespace", namespace)...)["ServiceMonitor/"+release]
	labels := fmt.Sprintf("job=%q, namespace=%q", release, namespace)
	relabelings, _ := manifest.At(t, monitor, "spec", "endpoints", 0).(manifest.Object)["relabelings"].([]any)
	for _, r := range relabelings {
		labels += fmt.Sprintf(", %s=%q", manifest.At(t, r, "targetLabel"), manifest.At(t, r, "replacement"))
	}
	return labels
}

// The rules of a release fire for its own nodes and sidecars, and for whatever no other release watches.
func TestChartAlertsOfTwoReleases(t *testing.T) {
	podMonitor := manifest.Documents(t, manifest.DeployDir+"/kubernetes/sidecar/monitoring/podmonitor.yaml")[0]
	sidecar := func(release string) string {
		r := manifest.At(t, podMonitor, "spec", "podMetricsEndpoints", 0, "relabelings", 0)
		if got := manifest.At(t, r, "sourceLabels", 0); got != "__meta_kubernetes_pod_label_revokd_dev_release" {
			t.Errorf("the PodMonitor reads %s, want the pod's label revokd.dev/release", got)
		}
		return fmt.Sprintf(`job="default/revokd-sidecar", %s=%q`, manifest.At(t, r, "targetLabel"), release)
	}
	rules := manifest.At(t, render(t, "revokd", monitored)["PrometheusRule/revokd"], "spec")

	for name, c := range map[string]struct {
		labels func() string
		fires  bool
	}{
		"its own node":            {func() string { return nodeLabels(t, "revokd", "auth") }, true},
		"another name":            {func() string { return nodeLabels(t, "revokd-b", "auth") }, false},
		"another namespace":       {func() string { return nodeLabels(t, "revokd", "staging") }, false},
		"its own sidecar":         {func() string { return sidecar("revokd.auth") }, true},
		"another one's sidecar":   {func() string { return sidecar("revokd.staging") }, false},
		"a sidecar without label": {func() string { return `job="default/revokd-sidecar"` }, true},
		"a release without rules": {func() string {
			return nodeLabels(t, "revokd-b", "auth", "--set=monitoring.rules=false")
		}, true},
	} {
		var series, expectations []any
		for alert, input := range map[string]string{
			"RevokdNotReady":     `revokd_ready{%s} 0x20`,
			"RevokdUrgent":       `revokd_condition{%s, severity="page", kind="new"} 1x20`,
			"RevokdLogoutsLost":  `revokd_sidecar_writes_failed_total{%s} 0+1x20`,
			"RevokdManyRestarts": `revokd_replication_node_origins{%s, node="n1"} 2000x20`,
			"RevokdTokenReused":  `revokd_rotations_total{%s, outcome="reused"} 0+1x20`,
		} {
			selector, values, _ := strings.Cut(fmt.Sprintf(input, c.labels()), "} ")
			series = append(series, manifest.Object{"series": selector + "}", "values": values})
			samples := []any{}
			if c.fires {
				samples = append(samples, manifest.Object{"labels": "{}", "value": 1})
			}
			expectations = append(expectations, manifest.Object{
				"expr":      fmt.Sprintf(`count(ALERTS{alertname=%q, alertstate="firing"})`, alert),
				"eval_time": "10m", "exp_samples": samples,
			})
		}

		test := manifest.Object{"interval": "1m", "input_series": series, "promql_expr_test": expectations}
		if out, err := testRules(t, rules, test); err != nil {
			t.Errorf("%s: promtool test rules: %v: %s", name, err, out)
		}
	}
}

// A sidecar names its release in a label. If the name is too long for that, an annotation does the same.
func TestSidecarNamesReleaseInLabelOrAnnotation(t *testing.T) {
	release, namespace := "revokd-"+strings.Repeat("r", 38), strings.Repeat("n", 63)
	long := release + "." + namespace
	if got := nodeLabels(t, release, namespace); !strings.HasSuffix(got, fmt.Sprintf("revokd_release=%q", long)) {
		t.Fatalf("the nodes have the labels %s, want the release %s", got, long)
	}

	// The Prometheus Operator passes the relabelings on under other names.
	podMonitor := manifest.Documents(t, manifest.DeployDir+"/kubernetes/sidecar/monitoring/podmonitor.yaml")[0]
	relabelings, err := json.Marshal(manifest.At(t, podMonitor, "spec", "podMetricsEndpoints", 0, "relabelings"))
	if err != nil {
		t.Fatal(err)
	}
	rename := strings.NewReplacer("sourceLabels", "source_labels", "targetLabel", "target_label")

	for place, want := range map[string]string{"label": "revokd.auth", "annotation": long} {
		config := filepath.Join(t.TempDir(), "prometheus.yml")
		harness.WritePublic(t, config, fmt.Sprintf(`scrape_configs: [{job_name: sidecar, relabel_configs: %s,
  static_configs: [{targets: ["127.0.0.1:7951"], labels: {__meta_kubernetes_pod_%s_revokd_dev_release: %q}}]}]`,
			rename.Replace(string(relabelings)), place, want))
		out, err := exec.Command("promtool", "check", "service-discovery", "--timeout=3s", config, "sidecar").Output()
		if err != nil || !strings.Contains(string(out), fmt.Sprintf(`"revokd_release": %q`, want)) {
			t.Errorf("with the %s, promtool finds %s, %v; want the release %s", place, out, err, want)
		}
	}
}

func testRules(t *testing.T, rules, test any) ([]byte, error) {
	t.Helper()
	dir := t.TempDir()
	for name, content := range map[string]any{
		"rules.yml": rules,
		"test.yml":  manifest.Object{"rule_files": []string{"rules.yml"}, "tests": []any{test}},
	} {
		text, err := yaml.Marshal(content)
		if err != nil {
			t.Fatal(err)
		}
		harness.WritePublic(t, filepath.Join(dir, name), string(text))
	}
	return exec.Command("promtool", "test", "rules", filepath.Join(dir, "test.yml")).CombinedOutput()
}

// Every metric in every rule is limited to the release, and nothing else in the expression has changed. An alert that
// names no instance names the release, or Alertmanager would take those of two releases for one.
func TestChartLimitsEveryRule(t *testing.T) {
	const matchers = `(job="revokd", namespace="auth"|revokd_release=~"revokd\.auth\|")`
	limited := regexp.MustCompile(`\b(up|revokd_\w+)\{` + matchers + `(, )?`)
	metric := regexp.MustCompile(`\b(up|revokd_\w+)\b`)
	rulesOf := func(spec any) (rules []any) {
		for _, group := range manifest.At(t, spec, "groups").([]any) {
			rules = slices.Concat(rules, manifest.At(t, group, "rules").([]any))
		}
		return rules
	}

	source := rulesOf(manifest.Documents(t, chartDir+"/files/alerts.yml")[0])
	rendered := rulesOf(manifest.At(t, render(t, "revokd", monitored)["PrometheusRule/revokd"], "spec"))
	if len(rendered) != len(source) {
		t.Fatalf("the chart has %d rules, want %d", len(rendered), len(source))
	}
	for i, rule := range rendered {
		expr := manifest.At(t, rule, "expr").(string)
		want := strings.ReplaceAll(manifest.At(t, source[i], "expr").(string), `{job="revokd"}`, "")
		if got := strings.ReplaceAll(limited.ReplaceAllString(expr, "$1{"), "{}", ""); got != want {
			t.Errorf("without the release the expression is %s, want %s", got, want)
		}
		if name := metric.FindString(limited.ReplaceAllString(expr, "")); name != "" {
			t.Errorf("%s sees %s of other releases", expr, name)
		}

		summary := manifest.At(t, rule, "annotations", "summary").(string)
		named := manifest.At(t, rule, "labels").(manifest.Object)["revokd_release"] == "revokd.auth"
		if named == strings.Contains(summary, "$labels.instance") {
			t.Errorf("%q has the release as a label: %t, want %t", summary, named, !named)
		}
	}
}
