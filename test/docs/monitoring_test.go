package docs

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/revokd/revokd/test/internal/manifest"
)

var metricName = regexp.MustCompile(`\brevokd_[a-z0-9_]+`)

// documentedMetrics returns the metrics in the first column of the tables in docs/operations/metrics.md. The tests of
// internal/app/edge compare those tables with the program.
func documentedMetrics(t *testing.T) map[string]bool {
	t.Helper()
	text, err := os.ReadFile("../../docs/operations/metrics.md")
	if err != nil {
		t.Fatal(err)
	}

	names := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		if column, _, ok := strings.Cut(strings.TrimPrefix(line, "|"), "|"); ok && strings.HasPrefix(line, "|") {
			for _, name := range metricName.FindAllString(column, -1) {
				names[name] = true
			}
		}
	}
	if len(names) < 40 {
		t.Fatalf("docs/operations/metrics.md has %d metrics, want at least 40", len(names))
	}
	return names
}

func unknownMetrics(exprs []string, known map[string]bool) (unknown []string, found int) {
	for _, e := range exprs {
		for _, name := range metricName.FindAllString(e, -1) {
			found++
			base := name
			for _, part := range []string{"_bucket", "_sum", "_count"} {
				base = strings.TrimSuffix(base, part)
			}
			if !known[name] && !known[base] {
				unknown = append(unknown, name+" in "+e)
			}
		}
	}
	return unknown, found
}

// alerts returns the rules by name.
func alerts(t *testing.T) map[string]manifest.Object {
	t.Helper()
	rules := map[string]manifest.Object{}
	file := manifest.Documents(t, filepath.Join(manifest.DeployDir, "prometheus", "alerts.yml"))[0]
	groups, _ := file["groups"].([]any)
	for i := range groups {
		list, _ := manifest.At(t, groups, i, "rules").([]any)
		for j := range list {
			rules[manifest.At(t, list, j, "alert").(string)] = manifest.At(t, list, j).(manifest.Object)
		}
	}
	return rules
}

// testedAlerts returns the alerts that a promtool test expects to fire, and those that one expects not to fire.
func testedAlerts(t *testing.T) (fires, quiet map[string]bool) {
	t.Helper()
	fires, quiet = map[string]bool{}, map[string]bool{}
	dir := filepath.Join(manifest.DeployDir, "prometheus")
	cases, _ := manifest.Documents(t, filepath.Join(dir, "alerts_test.yml"))[0]["tests"].([]any)
	more, _ := manifest.Documents(t, filepath.Join(dir, "backup_test.yml"))[0]["tests"].([]any)
	cases = append(cases, more...)

	for i := range cases {
		list, _ := manifest.At(t, cases, i, "alert_rule_test").([]any)
		for j := range list {
			c := manifest.At(t, list, j).(manifest.Object)
			name := manifest.At(t, c, "alertname").(string)
			if expected, _ := c["exp_alerts"].([]any); len(expected) > 0 {
				fires[name] = true
			} else {
				quiet[name] = true
			}
		}
	}
	return fires, quiet
}

// The alerts and the dashboard use only metrics that exist. Each alert has promtool tests and a row in the manual.
func TestMonitoring(t *testing.T) {
	known := documentedMetrics(t)
	handbook, err := os.ReadFile("../../docs/operations/monitor.md")
	if err != nil {
		t.Fatal(err)
	}

	var exprs []string
	fires, quiet := testedAlerts(t)
	for name, rule := range alerts(t) {
		if !fires[name] || !quiet[name] {
			t.Errorf("%s is tested firing: %t, and not firing: %t; want both", name, fires[name], quiet[name])
		}
		exprs = append(exprs, manifest.At(t, rule, "expr").(string))
		link, _ := manifest.At(t, rule, "annotations", "runbook_url").(string)
		_, section, _ := strings.Cut(link, "/docs/operations/monitor.md#")
		if !strings.Contains(strings.ToLower(string(handbook)), "\n## "+section+"\n") {
			t.Errorf("%s: runbook_url is %q, want a section of monitor.md", name, link)
		}
		// The row names the severity, or the alert stands under that severity's heading.
		row := fmt.Sprintf("\\| `%s` \\| %s \\||### Severity `%[2]s`\n\n(.*\n\n(\\|.*\n)*\\| `\\w+` \\(|.*)`%[1]s`",
			name, manifest.At(t, rule, "labels", "severity"))
		if !regexp.MustCompile(row).Match(handbook) {
			t.Errorf("docs/operations/monitor.md has no row with %s and its severity", name)
		}
	}

	text, err := os.ReadFile(filepath.Join(manifest.DeployDir, "grafana", "revokd.json"))
	if err != nil {
		t.Fatal(err)
	}
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(text, &dashboard); err != nil {
		t.Fatal(err)
	}
	for _, p := range dashboard.Panels {
		for _, target := range p.Targets {
			exprs = append(exprs, target.Expr)
		}
	}

	unknown, found := unknownMetrics(exprs, known)
	for _, u := range unknown {
		t.Errorf("unknown metric %s", u)
	}
	if found < 60 {
		t.Errorf("the expressions use %d metrics, want at least 60", found)
	}

	// The check itself finds a misspelled metric.
	if u, _ := unknownMetrics([]string{"rate(revokd_api_request_seconds_bucket[5m]) + revokd_reday"}, known); len(u) != 1 {
		t.Errorf("unknownMetrics = %q, want only revokd_reday", u)
	}
}

// An alert that watches no condition has its meaning and its remedy in a comment, which the manual shows.
func TestAlertsInTheManual(t *testing.T) {
	commented := regexp.MustCompile(`- alert: (\w+)\n((?: +#.*\n)+)`)
	rules, rows := alerts(t), map[any]string{}

	for _, m := range commented.FindAllStringSubmatch(readPage(t, "deploy/prometheus/alerts.yml"), -1) {
		comment := strings.Join(strings.Fields(strings.ReplaceAll(m[2], "#", "")), " ")
		if meaning, remedy, ok := strings.Cut(comment, " Remedy: "); ok {
			severity := manifest.At(t, rules[m[1]], "labels", "severity")
			rows[severity] += fmt.Sprintf("| `%s` | %s | %s %s |\n", m[1], severity, meaning, remedy)
		}
	}

	wantGenerated(t, "../../docs/operations/monitor.md", `\| Alert \| Severity .*\n\|[-|]+\n((?:\|.*\n)*)`,
		rows["page"]+rows["ticket"])
}
