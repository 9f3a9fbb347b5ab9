//go:build long

package alerts_test

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/revokd/revokd/test/internal/manifest"
)

// TestPromtool has Prometheus' own tool check the rules, and run their tests.
func TestPromtool(t *testing.T) {
	tool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skipf("the rules are checked by promtool (Debian: prometheus): %v", err)
	}
	dir := filepath.Join(manifest.DeployDir, "prometheus")
	for _, args := range [][]string{
		{"check", "rules", filepath.Join(dir, "alerts.yml")},
		{"test", "rules", filepath.Join(dir, "alerts_test.yml"), filepath.Join(dir, "backup_test.yml")},
		{"check", "config", "--syntax-only", filepath.Join(dir, "prometheus.yml")},
		{"check", "config", "--syntax-only", filepath.Join(dir, "certificates.yml")},
	} {
		if out, err := exec.Command(tool, args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}
