package cmdutil

import (
	"path/filepath"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/revokd/revokd/internal/testkit/alloctest"
)

// newSampleSettings returns a command and its Settings, with one flag of each type that the agent uses.
func newSampleSettings(t testing.TB) (*cobra.Command, *Settings) {
	t.Helper()
	cmd, s := new(cobra.Command), new(Settings)
	flags := cmd.Flags()
	flags.String("config", "", "")
	flags.Bool("dev", false, "")
	FileVar(flags, new(string), "data-dir", "", "")
	flags.Var(&ListFlag{To: new([]string)}, "join", "")
	flags.Duration("max-staleness", 0, "")
	flags.Int("writer-rate", 1000, "")
	flags.Var(&ChoiceFlag{Value: "disk", Allowed: []string{"disk", "memory"}}, "durability", "")
	flags.Var(&LogLevels{Text: "info"}, "log-level", "")
	flags.VisitAll(func(f *pflag.Flag) { s.Flags = append(s.Flags, f) })
	if err := s.FromEnv(nil); err != nil {
		t.Fatal(err)
	}
	return cmd, s
}

// A configuration file is either rejected, or sets the same flags on each read. Other flags keep their defaults, and
// paths become absolute.
//
//fuzz:executions 4000
func FuzzConfig(f *testing.F) {
	for _, seed := range []string{
		"", "# nothing\n", "dev: true\ndata-dir: d\njoin: [a, b]\nmax-staleness: 5s\nwriter-rate: 7\ndurability: memory\nlog-level: info,cluster=debug\n",
		"join: a\n", "dev: true\ndev: true\n", "data_dir: d\n", "- a\n", "a: &a [*a]\n", "join: []\n", "writer-rate: x\n", "--- {}\n--- {}\n", "? {a: b}\n: c\n", "data-dir: !!binary aGk=\n", "config: x\n", "dev: null\n", "<<: {dev: true}\n",
	} {
		f.Add([]byte(seed))
	}

	const path = "/etc/revokd/config.yaml"
	f.Fuzz(func(t *testing.T, b []byte) {
		var s *Settings
		var err error
		// Parsing may allocate 1000 bytes per input byte, plus 256 KiB. The factor is large because a YAML node of one
		// letter takes 160 bytes, and an unknown key is compared with all known ones.
		alloctest.AtMost(t, 1000*min(len(b), maxConfigFileBytes)+256<<10, func() {
			var cmd *cobra.Command
			cmd, s = newSampleSettings(t)
			err = s.applyYAML(cmd, path, b)
		})
		if err != nil {
			return
		}

		// Read the accepted file again into new flags, and check each flag.
		cmd, again := newSampleSettings(t)
		if err := again.applyYAML(cmd, path, b); err != nil {
			t.Fatal(err)
		}
		for i, flag := range s.Flags {
			if got := again.Flags[i].Value.String(); got != flag.Value.String() {
				t.Fatalf("second read: %s = %q, want %q as in the first", flag.Name, got, flag.Value)
			}
			if s.Sources[flag.Name] == FromDefault && flag.Value.String() != flag.DefValue {
				t.Fatalf("%s = %q without a source, want the default %q", flag.Name, flag.Value, flag.DefValue)
			}
			if flag.Name == "data-dir" && s.Sources[flag.Name] != FromDefault && !filepath.IsAbs(flag.Value.String()) {
				t.Fatalf("data-dir = %q, want an absolute path", flag.Value)
			}
		}
	})
}
