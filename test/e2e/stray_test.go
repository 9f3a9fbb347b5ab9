//go:build unix

package e2e_test

import (
	"crypto/tls"
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/test/internal/harness"
)

// Commands skip a stray node, and health names it. A stray node has the cluster secret and is listed in the URL, but
// has a cluster of its own, or has data and was started without --join.
func TestCommandsAvoidStrayNode(t *testing.T) {
	t.Parallel()
	program, dir, url := harness.Program(t, ""), t.TempDir(), ""
	run := func(wantCode int, args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir, "REVOKD_API_ADDR=127.0.0.1:0", "REVOKD_URL=" + url}
		out, _ := cmd.CombinedOutput()
		if code := cmd.ProcessState.ExitCode(); code != wantCode {
			t.Fatalf("%s: exit code %d, want %d: %s", args[0], code, wantCode, out)
		}
		return strings.TrimSpace(string(out))
	}
	files := map[string]string{"secret": run(0, "secret", "new"), "jwt": strings.Repeat("not-a-key", 5)}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	start := func(name string, flags ...string) (*agentproc.Process, string) {
		p, err := agentproc.Start(t.Context(), agentproc.Config{
			Dir: dir, Env: []string{"HOME=" + dir},
			HTTP: &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}},
			Args: append([]string{
				program, "agent", "--node-name", name, "--data-dir", name, "--api-addr", "127.0.0.1:0",
				"--cluster-secret-file", "secret", "--jwt-secret-file", "jwt",
			}, flags...),
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		return p, strings.TrimPrefix(p.URL, "https://")
	}
	use := func(addrs ...string) {
		url = "" // or the command would take the nodes from it
		url = run(0, "url", "--cluster-secret-file", "secret", "--nodes", strings.Join(addrs, ","))
	}

	// Start a cluster of two, and a stray node of each kind.
	ownCluster := []string{"--bootstrap-expect", "1", "--gossip-addr", "127.0.0.1:0"}
	member, memberAddr := start("member", ownCluster...)
	listed := run(0, "members", "--cluster-secret-file", "secret", "--addr", memberAddr, "--json")
	gossip := regexp.MustCompile(`"gossipAddr":\s*"([^"]+)"`).FindStringSubmatch(listed)
	if gossip == nil {
		t.Fatalf("no gossip address in %s", listed)
	}
	start("second", "--join", gossip[1], "--gossip-addr", "127.0.0.1:0")
	_, bootstrapped := start("bootstrapped", ownCluster...)
	stray, _ := start("stray", ownCluster...)
	stray.Kill()
	_, strayAddr := start("stray")
	token := run(0, "dev", "token", "--jwt-secret-file", "jwt", "--sub", "ann")

	use(strayAddr, bootstrapped, memberAddr)
	harness.WaitFor(t, "the first node is no longer alone", func() error {
		if said := run(0, "health"); strings.Count(said, "stray node") != 2 {
			return errors.New(said)
		}
		return nil
	})
	run(0, "logout", token)
	run(3, "check", token)
	said := run(0, "health")
	for addr, want := range map[string]bool{strayAddr: true, bootstrapped: true, memberAddr: false} {
		if strings.Contains(said, addr+": stray node") != want {
			t.Errorf("is %s a stray node? want %v: %s", addr, want, said)
		}
	}
	use(memberAddr)
	run(3, "check", token)

	// A first single node works, also with the addresses of future nodes.
	member.Kill()
	for _, addrs := range [][]string{{strayAddr}, {memberAddr, strayAddr}} {
		use(addrs...)
		run(0, "check", token)
		if said := run(0, "health"); strings.Contains(said, "stray") {
			t.Errorf("health of a single node = %q, want it not called stray", said)
		}
	}
}
