package cmdutil

import (
	"bytes"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

// --log-level takes a base level and levels for subsystems. An invalid value is explained and changes nothing.
func TestLogLevelFlagParsesSubsystemLevels(t *testing.T) {
	for _, c := range []struct{ text, want string }{
		{"debug", "debug"},
		{"info,cluster=debug,journal=trace", "info cluster=debug journal=trace"},
		{"cluster=debug, warn", "warn cluster=debug"},
		{"cluster=debug", "info cluster=debug"},
		{"", "error: : must be one of trace, debug, info, warn, error"},
		{"info,", "error: : must be one of trace, debug, info, warn, error"},
		{"info,debug", "error: debug: conflict: there is already a level for everything"},
		{"api=info,api=debug", "error: api: conflict: the name occurs twice"},
		{"api=loud", "error: api=loud: must be one of trace, debug, info, warn, error"},
		{"off", "error: off: must be one of trace, debug, info, warn, error"},
		{"clutser=debug", "error: clutser: unknown subsystem: did you mean cluster? there are api, audit, cluster, gateway, journal, node, redis, tls, token, trace"},
		{"x=debug", "error: x: unknown subsystem: there are api, audit, cluster, gateway, journal, node, redis, tls, token, trace"},
	} {
		l := LogLevels{Text: "before", Base: hclog.Error}
		if err := l.Set(c.text); err != nil {
			if got := "error: " + err.Error(); got != c.want {
				t.Errorf("Set(%q) = %s, want %s", c.text, got, c.want)
			}
			if l.Text != "before" || l.Base != hclog.Error {
				t.Errorf("the failed Set(%q) left %+v, want no change", c.text, l)
			}
			continue
		}

		got := l.Base.String()
		for _, name := range slices.Sorted(maps.Keys(l.bySubsystem)) {
			got += " " + name + "=" + l.bySubsystem[name].String()
		}
		if got != c.want || l.String() != c.text {
			t.Errorf("after Set(%q): levels %s, text %q; want %s and the same text", c.text, got, l.String(), c.want)
		}
	}
}

// New levels apply both to existing sub-loggers and to those that are derived later.
func TestSetChangesExistingLoggers(t *testing.T) {
	var out bytes.Buffer
	parseLevels := func(text string) (l LogLevels) {
		t.Helper()
		if err := l.Set(text); err != nil {
			t.Fatal(err)
		}
		return l
	}
	loggers := NewLoggers(&out, false, parseLevels("info,journal=trace"))
	journal, node := loggers.Root.Named("journal"), loggers.Root.Named("node")

	// logWithEach logs one word with each kind of logger, and returns the words that were written.
	logWithEach := func() string {
		out.Reset()
		loggers.Root.Info("root")
		journal.Trace("journal")
		node.Debug("node")
		loggers.Root.Named("node").Debug("again")       // a subsystem's logger that is requested after Set
		loggers.Root.With("key", "value").Debug("with") // derived after Set, and in no subsystem
		var messages []string
		for line := range strings.Lines(out.String()) {
			// The message is the word after the logger's name, which begins with "revokd".
			messages = append(messages,
				strings.TrimSuffix(strings.Fields(line[strings.Index(line, "revokd"):])[1], ":"))
		}
		return strings.Join(messages, " ")
	}

	for _, c := range []struct{ set, want string }{
		{"info,journal=trace", "root journal"}, {"error,node=debug", "node again"}, {"debug", "root node again with"},
	} {
		loggers.Set(parseLevels(c.set))
		if got := logWithEach(); got != c.want {
			t.Errorf("after Set(%q), the log has %q, want %q", c.set, got, c.want)
		}
	}
}

// Subsystems lists exactly the sub-loggers in the source. --log-level could not set the level of a missing one.
func TestSubsystemsListsAllLoggers(t *testing.T) {
	named := regexp.MustCompile(`\.Logger\.Named\("([a-z]+)"\)`)
	found := map[string]bool{}
	root := filepath.Join("..", "..", "..")
	for _, dir := range []string{"internal", "cluster"} {
		err := filepath.WalkDir(filepath.Join(root, dir), func(path string, d fs.DirEntry, err error) error {
			if err != nil || filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") {
				return err
			}
			text, err := os.ReadFile(path)
			for _, m := range named.FindAllStringSubmatch(string(text), -1) {
				found[m[1]] = true
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	if got := slices.Sorted(maps.Keys(found)); !slices.Equal(got, Subsystems) {
		t.Errorf("Subsystems = %q, want the names in the source, %q", Subsystems, got)
	}
}
