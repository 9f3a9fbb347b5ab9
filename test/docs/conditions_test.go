package docs

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/test/internal/manifest"
)

// generalAlerts watch the conditions that have no rule of their own.
var generalAlerts = map[health.Severity]string{health.Page: "RevokdUrgent", health.Ticket: "RevokdNeedsAttention"}

// wantGenerated checks that the first group of pattern matches want in a file. With -update it writes want there.
func wantGenerated(t *testing.T, path, pattern, want string) {
	t.Helper()
	b, err := os.ReadFile(path)
	at := regexp.MustCompile(pattern).FindSubmatchIndex(b)
	if err != nil || at == nil {
		t.Fatalf("%s has nothing like %s: %v", path, pattern, err)
	}

	if *updateDocs {
		if err := os.WriteFile(path, fmt.Appendf(nil, "%s%s%s", b[:at[2]], want, b[at[3]:]), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if string(b[at[2]:at[3]]) != want {
		t.Errorf("%s differs from its source: run make reference", path)
	}
}

// Each condition that needs a person has exactly one rule, of the same severity.
func TestConditionsHaveAlerts(t *testing.T) {
	rules, own := alerts(t), map[health.Severity][]string{}
	for _, k := range health.Kinds {
		if k.Alert == "" {
			continue
		}
		if got := manifest.At(t, rules[k.Alert], "labels", "severity"); got != string(k.Severity) {
			t.Errorf("%s has the severity %s, and its alert %s has %s", k.Name, k.Severity, k.Alert, got)
		}
		own[k.Severity] = append(own[k.Severity], k.Name)
	}

	for severity := range generalAlerts {
		wantGenerated(t, filepath.Join(manifest.DeployDir, "prometheus", "alerts.yml"),
			`revokd_condition\{severity="`+string(severity)+`", kind!~"(.*)"\}`, strings.Join(own[severity], "|"))
	}
}

// The tables of conditions in monitor.md are those that health.Kinds generates.
func TestConditionsInTheManual(t *testing.T) {
	const manual, rows = "../../docs/operations/monitor.md", `\n\|[-|]+\n((?:\|.*\n)*)`
	examples := map[*health.Kind]string{
		health.UnusedData: "n1", health.APIAddress: "10.0.0.1", health.NoGossip: "10.0.0.1",
		health.Stray: "10.0.0.1:7956",
	}
	tables, notReady := map[health.Severity]string{}, ""

	for _, k := range health.Kinds {
		if k.Example == "" {
			tables[k.Severity] += conditionRow(k)
			continue
		}
		advice := k.New().For(cmp.Or(examples[k], "n2 n3")).Advice()
		notReady += fmt.Sprintf("| `%s` | %s | %s | `%s` |\n", k.Example, k.Meaning, advice, k.Name)
	}

	// Such a node exits, so this is no condition.
	notReady += "| `a node called n2 runs at` | Two nodes have the same name. This one has exited | " +
		"Restart this node with a unique `--node-name` | none |\n"
	for severity, table := range tables {
		wantGenerated(t, manual, "### Severity `"+string(severity)+"`"+`\n\n.*\n\n\| Kind.*`+rows, table)
	}
	wantGenerated(t, manual, `\| Message \| Cause .*`+rows, notReady)
}

var placeholders = strings.NewReplacer("%s", "…", "%d", "…", "%%", "%", "NAMES", "…")

// conditionRow returns the manual's row for k. A node prints the remedy with the message, so the row repeats it only
// for an operator who is paged, or if no node can report the condition.
func conditionRow(k *health.Kind) string {
	name, text := "`"+k.Name+"`", cmp.Or(k.Meaning, k.Message)
	if k.Alert != "" {
		name += " (`" + k.Alert + "`)"
	}
	if remedy := k.Remedy; (k.Severity == health.Page || k.Outside) && remedy != "NAMES" {
		text += ". " + strings.ToUpper(remedy[:1]) + remedy[1:]
	}
	return placeholders.Replace(fmt.Sprintf("| %s | %s |\n", name, strings.Replace(text, "%s. ", "%s ", 1)))
}

// A remedy that sends the operator to a section of the manual names one that exists.
func TestRemediesNameSections(t *testing.T) {
	var remedies string
	for _, k := range health.Kinds {
		remedies += "\n" + k.Remedy
	}

	for _, m := range regexp.MustCompile(`see ([\w ]+) in (docs/\S+\.md)`).FindAllStringSubmatch(remedies, -1) {
		if section, page := m[1], m[2]; !strings.Contains(readPage(t, page), "# "+section+"\n") {
			t.Errorf("%s has no section %q, which a remedy names", page, section)
		}
	}
}
