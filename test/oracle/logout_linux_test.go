//go:build long

package oracle_test

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/oracle"
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/test/internal/harness"
)

// TestOracleLogouts shows that each kind of logout, for each form of token, either revokes exactly its user's tokens
// and accepts the next login, or reports a failure. Each application has a node of its own, because a node learns from
// the tokens that it sees. The seeds are set as for [TestOracle].
func TestOracleLogouts(t *testing.T) {
	program := harness.Program(t, "")
	first := harness.FromEnv(t, "REVOKD_ORACLE_SEED", 1)
	last := first + harness.FromEnv(t, "REVOKD_ORACLE_SEEDS", 1) - 1
	var wg sync.WaitGroup
	turns := make(chan struct{}, 12) // more than t.Parallel allows: a logout mostly sleeps
	for seed := first; seed <= last; seed++ {
		for i, app := range oracle.NewApps(uint64(seed)) {
			for j, checker := range []string{"node", "replica"} {
				// Where a logout may fail, it matters most who has seen the tokens. The other forms take turns.
				if app.Ordinary && (int(seed)+i+j)%2 == 0 {
					continue
				}
				turns <- struct{}{}
				wg.Go(func() {
					defer func() { <-turns }()
					t.Run(fmt.Sprintf("seed %d/%s/%s", seed, app.Name, checker), func(t *testing.T) {
						newLogoutRun(t, program, app, checker == "replica").play()
					})
				})
			}
		}
	}
	wg.Wait()
}

// logoutRun is one application on one node.
type logoutRun struct {
	t      *testing.T
	app    *oracle.App
	client *replica.Client
	api    revokdv1connect.RevocationServiceClient // nil if the client's replica is the only checker
}

func newLogoutRun(t *testing.T, program string, app *oracle.App, inReplica bool) *logoutRun {
	home := t.TempDir()
	if err := os.WriteFile(filepath.Join(home, "secret"), []byte(oracle.Secret), 0o600); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	web := &http.Client{Transport: new(http.Transport), Timeout: harness.Patience}
	t.Cleanup(web.CloseIdleConnections)
	args := []string{
		program, "agent", "--node-name", "n1", "--data-dir", "data", "--api-addr", "127.0.0.1:0",
		"--jwt-secret-file", "secret",
	}
	node, err := agentproc.Start(ctx, agentproc.Config{
		Args: append(args, app.Flags()...), Dir: home, Env: []string{"HOME=" + home}, HTTP: web,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(node.Kill)

	client, err := replica.Open(t.Context(), replica.Config{Addrs: []string{strings.TrimPrefix(node.URL, "http://")}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	if err := client.Ready(ctx); err != nil {
		t.Fatal(err)
	}

	r := &logoutRun{t: t, app: app, client: client}
	if !inReplica {
		r.api = revokdv1connect.NewRevocationServiceClient(web, node.URL)
	}
	return r
}

// play logs all people out at the same time. So each of them is also a bystander of the other logouts.
func (r *logoutRun) play() {
	people := r.app.People(time.Now())
	for _, p := range people {
		for _, held := range p.Tokens {
			r.expect("before any logout", held, "active")
		}
	}

	failed := make([]bool, len(people))
	var wg sync.WaitGroup
	for i, p := range people {
		if p.Kind != "" {
			wg.Go(func() { failed[i] = !r.logout(p) })
		}
	}
	wg.Wait()

	for i, p := range people {
		if !failed[i] {
			r.judge(p, "after all logouts")
		}
	}
}

// logout logs a person out, and reports whether that has succeeded. A failed logout promises its own user nothing.
func (r *logoutRun) logout(p *oracle.Person) bool {
	receipt, err := r.send(p)
	if p.Kind == oracle.RevokeUser && err == nil {
		for _, n := range receipt.Notes {
			if strings.HasPrefix(n.Kind, "void_") {
				return r.fail(p, n)
			}
			if n.Kind == revocation.NoteNeedsIAT && receipt.UsableAfter.IsZero() { // where a logout says next_login
				r.judge(p, "although the next login is refused")
				return r.fail(p, n)
			}
		}
		time.Sleep(time.Until(receipt.UsableAfter)) // this call leaves the waiting to its caller
	}
	if err != nil {
		if harness.ErrorKind(err) == err.Error() {
			r.t.Errorf("%s fails without a cause from the node: %v", p.Kind, err)
		}
		return r.fail(p, err)
	}

	login := p.Login(time.Now())
	r.t.Logf("%s(%s) succeeds with the notes %v", p.Kind, p.ID, receipt.Notes)
	r.expect("after "+string(p.Kind), login, "active")
	r.judge(p, "at once")
	return true
}

func (r *logoutRun) fail(p *oracle.Person, why any) bool {
	if p.MayFail() {
		r.t.Logf("%s(%s) fails: %v", p.Kind, p.ID, why)
	} else {
		r.t.Errorf("%s(%s) must succeed with the flags %q: %v", p.Kind, p.ID, r.app.Flags(), why)
	}
	return false
}

func (r *logoutRun) send(p *oracle.Person) (replica.Receipt, error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), harness.Patience)
	defer cancel()
	switch refresh := replica.RefreshToken(p.Refresh); p.Kind {
	case oracle.LogoutSession:
		return r.client.Logout(ctx, p.Token, refresh)
	case oracle.LogoutEverywhere:
		return r.client.LogoutEverywhere(ctx, p.Token, refresh)
	case oracle.LogoutOtherDevices:
		return r.client.LogoutOtherDevices(ctx, p.Token, refresh)
	case oracle.LogoutUser:
		return r.client.LogoutUser(ctx, replica.Who{User: p.ID})
	}
	return r.client.RevokeWho(ctx, replica.Who{User: p.ID})
}

// judge checks the tokens of a bystander, or of a person whose logout has succeeded. It reports the first difference.
func (r *logoutRun) judge(p *oracle.Person, when string) {
	who := "a bystander"
	if p.Kind != "" {
		who = fmt.Sprintf("%s(%s)", p.Kind, p.ID)
	}
	for _, held := range p.Tokens {
		want := "active"
		if p.Revoked(held) {
			want = "revoked"
		}
		if !r.expect(who+", "+when, held, want) {
			return
		}
	}
}

func (r *logoutRun) expect(when string, held oracle.Held, want string) bool {
	got := r.check(held.Text)
	if got != want {
		r.t.Errorf("%s: %s is %s, want %s: %s, flags %q",
			when, held.Name, got, want, oracleJSON(held.Claims), r.app.Flags())
	}
	return got == want
}

func (r *logoutRun) check(text string) string {
	if r.api != nil {
		m := &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Token{Token: text}}
		res, err := r.api.Check(r.t.Context(), connect.NewRequest(m))
		if err != nil {
			return err.Error()
		}
		return oracleVerdict(res.Msg)
	}
	claims, err := token.ParseUnverified(text)
	if err != nil {
		return err.Error()
	}
	switch v := r.client.Check(claims); v.Status {
	case revocation.Active:
		return "active"
	case revocation.Revoked:
		return "revoked"
	default:
		return fmt.Sprint("unknown ", v.Cause)
	}
}
