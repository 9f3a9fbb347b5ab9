//go:build unix

package e2e_test

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os/exec"
	"strings"
	"testing"

	"connectrpc.com/connect"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// Revoking an actor revokes the tokens that name it in their act claim, and no others. The API, the gateway endpoint,
// introspection and a Go client agree.
func TestActors(t *testing.T) {
	t.Parallel()
	n := harness.NewNode(t, "")
	p, api := n.Start(t)
	host := strings.TrimPrefix(p.URL, "http://")
	mint := func(act string) string {
		t.Helper()
		cmd := exec.Command(n.Program, "dev", "token", "--addr", p.URL, "--sub", "ann", "--claim", "act:="+act)
		cmd.Env = n.Env
		out, err := cmd.Output()
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(string(out))
	}
	c := harness.OpenReplica(t, replica.Config{Addrs: []string{host}})

	do := func(r *http.Request, err error) (int, string) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		res, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		if err != nil {
			t.Fatal(err)
		}
		return res.StatusCode, string(body)
	}

	// answers returns what the four interfaces say about a token.
	answers := func(raw string) string {
		t.Helper()
		v, err := api.Check(t.Context(), connect.NewRequest(&revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Token{Token: raw}}))
		if err != nil {
			t.Fatal(err)
		}
		claims, err := token.ParseUnverified(raw) // the API has verified it
		if err != nil {
			t.Fatal(err)
		}
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, p.URL+"/gateway/check", nil)
		if err == nil {
			r.Header.Set("Authorization", "Bearer "+raw)
		}
		gateway, _ := do(r, err)
		r, err = http.NewRequestWithContext(t.Context(), http.MethodPost, p.URL+"/oauth2/introspect", strings.NewReader(url.Values{"token": {raw}}.Encode()))
		if err == nil {
			r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		}
		_, introspected := do(r, err)
		return fmt.Sprint(v.Msg.GetVerdict(), " ", gateway, " ", strings.Contains(introspected, `"active":true`), " ", c.Check(claims).Status)
	}

	chain, other := mint(`{"sub":"coder","act":{"sub":"planner"}}`), mint(`{"sub":"coder"}`)
	const active, revoked = "VERDICT_ACTIVE 200 true active", "VERDICT_REVOKED 401 false revoked"
	for _, raw := range []string{chain, other} {
		if got := answers(raw); got != active {
			t.Errorf("answers before the revocation = %q, want %q", got, active)
		}
	}

	if _, err := api.Revoke(t.Context(), connect.NewRequest(&revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Who{Who: &revokdv1.Who{User: "planner"}}})); err != nil {
		t.Fatal(err)
	}
	harness.WaitFor(t, "all interfaces reject the actor's token", func() error {
		if got := answers(chain); got != revoked {
			return fmt.Errorf("%s", got)
		}
		return nil
	})
	if got := answers(other); got != active {
		t.Errorf("answers for a token without the actor = %q, want %q", got, active)
	}
}
