//go:build unix

package e2e_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/test/internal/harness"
)

// Every kind of key file has a size limit, which also holds for /dev/zero, whose size Stat does not show.
func TestEndlessKeyFiles(t *testing.T) {
	t.Parallel()
	n := harness.NewNode(t, "")
	for file, text := range map[string]string{
		"secret":       "a secret of an application of 32 bytes",
		"key":          "000102030405060708090a0b0c0d0e0f",
		"secrets.json": `{"issuers":[{"issuer":"a","secret_file":"endless"}]}`,
		"keys.json":    `{"issuers":[{"issuer":"a","keys_file":"endless"}]}`,
		"webhook.json": `{"issuers":[{"issuer":"a","secret_file":"secret",` +
			`"webhook":{"provider":"clerk","secret_file":"endless"}}]}`,
		"keycloak.json": `{"issuers":[{"issuer":"http://127.0.0.1:1/realms/a","secret_file":"secret",` +
			`"keycloak":{"secret_file":"endless"}}]}`,
	} {
		if err := os.WriteFile(filepath.Join(n.Home, file), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("/dev/zero", filepath.Join(n.Home, "endless")); err != nil {
		t.Fatal(err)
	}

	const (
		agent = "agent --api-addr=127.0.0.1:0 --data-dir=data "
		node  = agent + "--jwt-secret-file=secret "
	)
	for _, line := range []string{
		agent + "--jwt-secret-file=endless",
		agent + "--issuers=secrets.json",
		agent + "--issuers=keys.json",
		agent + "--issuers=webhook.json",
		agent + "--issuers=keycloak.json",
		node + "--key-file=endless",
		node + "--cluster-secret-file=endless",
		node + "--audit-key-file=endless",
		node + "--tls-ca=endless --tls-cert=endless --tls-key=endless",
		"config validate --jwt-secret-file=secret --key-file=key --gossip-addr=127.0.0.1:0 --insecure " +
			"--gossip-key-file=endless",
		"sidecar --follow=127.0.0.1:1 --api-addr=127.0.0.1:0 --jwt-secret-file=endless",
		"dev token --jwt-secret-file=endless",
		"setup --node=n1=127.0.0.1 --out=out --jwt-secret-file=endless",
	} {
		if code, out := n.Try(t, strings.Fields(line)...); code == 0 || !namesLimit(out, "endless") {
			t.Errorf("revokd %s: exit code %d, %q; want a failure that names the size limit", line, code, out)
		}
	}
}

func namesLimit(message, file string) bool {
	return strings.Contains(message, file) && strings.Contains(message, "large") && strings.Contains(message, "at most")
}

// TestKeyFromPipe: a pipe is read up to the limit, and then its writer is cut off.
func TestKeyFromPipe(t *testing.T) {
	t.Parallel()
	n := harness.NewNode(t, "")
	pipe := filepath.Join(n.Home, "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}

	const limit = 1 << 20
	args := []string{"agent", "--api-addr=127.0.0.1:0", "--data-dir=data", "--jwt-secret-file=pipe"}
	for _, size := range []int{8 * limit, limit + 1, limit} {
		written := make(chan error, 1)
		go func() { written <- os.WriteFile(pipe, []byte(strings.Repeat("s!", size)[:size]), 0o600) }()
		if size <= limit {
			cfg := agentproc.Config{Args: append([]string{n.Program}, args...), Env: n.Env, Dir: n.Home}
			p, err := agentproc.Start(t.Context(), cfg)
			if err != nil {
				t.Fatal(err)
			}
			p.Kill()
		} else if code, out := n.Try(t, args...); code == 0 || !namesLimit(out, "pipe") {
			t.Fatalf("a key of %d bytes: exit code %d, %q; want a failure that names the size limit", size, code, out)
		}
		if err := <-written; (err != nil) != (size > 2*limit) {
			t.Errorf("writing %d bytes to the pipe = %v, want an error only above %d bytes", size, err, 2*limit)
		}
	}
}
