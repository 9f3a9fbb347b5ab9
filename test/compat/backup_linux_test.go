//go:build long

package compat_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

// TestPromisedBackup: a stale node gives no backup if either the node or the command is today's, and today's command
// goes on to a fresh node.
func TestPromisedBackup(t *testing.T) {
	old := harness.PromisedProgram(t, "")
	for name, x := range map[string]struct{ node, command string }{
		"the promised node": {node: old}, "the promised command": {command: old}, "neither": {},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := harness.NewFleetOf(t, []string{x.node, x.node}, "--max-staleness", "1h") // so the node stays ready
			cli, stale := harness.NewNode(t, ""), f.Nodes[0].Proc.URL
			if x.command != "" {
				cli.Program = x.command
			}
			cli.Must(t, "backup", "good", "--addr", stale)

			f.Kill(f.Nodes[1])
			f.Until("the backup is refused", func() error {
				_ = os.Remove(filepath.Join(cli.Home, "b")) // from the last round
				code, out := cli.Try(t, "backup", "b", "--addr", stale)
				if code != 1 || !strings.Contains(out, "may lack revocations") {
					return fmt.Errorf("exit code %d: %s", code, out)
				}
				return nil
			})
			if x.command != "" {
				return
			}
			if out := cli.Must(t, "backup", "forced", "--force", "--addr", stale); !strings.Contains(out, "warning") {
				t.Errorf("backup --force: %s, want a warning", out)
			}

			// The node of another cluster stands in for one on the other side of a partition.
			fresh := harness.NewFleet(t, 2).Nodes[0]
			cli.Env = append(cli.Env, "REVOKD_URL=http://"+strings.Join(harness.Addrs(f.Nodes[0], fresh), ","))
			if out := cli.Must(t, "backup", "b", "--force"); strings.Contains(out, "warning") {
				t.Errorf("backup --force with a stale and a fresh node: %s, want a good backup", out)
			}
		})
	}
}
