//go:build unix

package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/test/internal/harness"
)

// SIGHUP applies a new writer-rate from the configuration file, unless any reloaded file is invalid.
func TestRatesReload(t *testing.T) {
	t.Parallel()
	n := harness.NewNode(t, "")
	put := func(name, text string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(n.Home, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command(n.Program, "credentials", "new", "--name", "w", "--role", "writer", "--out", "w.token")
	cmd.Env, cmd.Dir = n.Env, n.Home
	entry, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	put("credentials.yaml", "tokens:\n"+string(entry))
	put("config.yaml", "writer-rate: 100000\n")

	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	p, err := agentproc.Start(ctx, agentproc.Config{
		Args: []string{n.Program, "agent", "--dev", "--api-addr", "127.0.0.1:0", "--credentials", "credentials.yaml", "--config", "config.yaml"}, Env: n.Env, Dir: n.Home,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)

	token := strings.TrimSpace(harness.ReadFile(t, filepath.Join(n.Home, "w.token")))
	api := revokdv1connect.NewRevocationServiceClient(&http.Client{Transport: harness.Bearer{RoundTripper: harness.H2C(t).Transport, Token: func() string { return token }}}, p.URL)
	batch := &revokdv1.RevokeBatchRequest{}
	for i := range 1000 {
		batch.Items = append(batch.Items, &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Match{Match: &revokdv1.Match{Claims: map[string]string{"iss": harness.Issuer, "jti": fmt.Sprint(i)}}}})
	}

	// write sends the batch once for each code in want. The code 0 means success.
	write := func(what string, want ...connect.Code) {
		t.Helper()
		for i, code := range want {
			if _, err := api.RevokeBatch(ctx, connect.NewRequest(batch)); err == nil && code != 0 || err != nil && connect.CodeOf(err) != code {
				t.Errorf("%s, batch %d: %v, want code %d", what, i, err, code)
			}
		}
	}
	hangup := func(want string) {
		t.Helper()
		before := strings.Count(p.Stderr(), want)
		if err := p.Signal(syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		for strings.Count(p.Stderr(), want) == before {
			if ctx.Err() != nil {
				t.Fatalf("after SIGHUP the log has no new %q:\n%s", want, p.Stderr())
			}
			time.Sleep(time.Millisecond) // the log comes through a pipe
		}
	}

	write("at the start", 0, 0, 0)
	put("config.yaml", "writer-rate: 50\n")
	hangup(": reloaded")
	write("with a rate that admits one batch", 0, connect.CodeResourceExhausted)

	put("config.yaml", "writer-rate: 100000\n")
	put("credentials.yaml", "tokens: [{name: x}]\n")
	hangup("nothing was reloaded")
	write("after a reload with invalid credentials", connect.CodeResourceExhausted)

	put("credentials.yaml", "tokens:\n"+string(entry))
	put("config.yaml", "writer-rate: 49\n")
	hangup("at least 50 records a second")
	write("after a reload with an invalid rate", connect.CodeResourceExhausted)

	put("config.yaml", "writer-rate: 100000\n")
	hangup(": reloaded")
	// The token bucket may still be nearly empty, but it now refills for a batch in 10 ms instead of 20 s.
	if _, err := api.RevokeBatch(ctx, connect.NewRequest(batch)); err != nil {
		coded, ok := errors.AsType[*connect.Error](err)
		if !ok || coded.Code() != connect.CodeResourceExhausted || coded.Meta().Get("Retry-After") != "1" {
			t.Errorf("RevokeBatch at the first rate = %v, want success or ResourceExhausted with Retry-After 1", err)
		}
	}
}
