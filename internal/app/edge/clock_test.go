package edge_test

import (
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/node"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// A lone node that was away believes no new time for ten minutes when it forgets records. Tokens
// begin and end by the wall clock all the same.
func TestTokensAfterDowntime(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	onDisk := func(now *clocktest.Fake) func(*apitest.Setup) {
		return func(c *apitest.Setup) { c.Node.Durability, c.Node.Dir, c.Node.Clock = node.DurabilityDisk, dir, now }
	}
	t.Run("before", func(t *testing.T) { apitest.Start(t, onDisk(clocktest.New(apitest.Noon))) })
	now := clocktest.New(apitest.Noon.Add(25 * time.Second))
	f := apitest.Start(t, onDisk(now))
	if f.Node.Now() >= now.Now().UnixMilli() {
		t.Fatal("guarded time is not behind")
	}
	ask := func(p devissuer.Params, at time.Time) apitest.Reply {
		t.Helper()
		raw, err := f.Dev.Mint(p, at)
		if err != nil {
			t.Fatal(err)
		}
		return f.Post("Check", `{"token":"`+raw+`"}`)
	}
	begins := map[string]any{"nbf": now.Now().Unix()}
	if r := ask(devissuer.Params{Claims: begins}, now.Now()); !active(r) {
		t.Errorf("a new login: %s %s", r.Code, r.Text)
	}
	if r := ask(devissuer.Params{TTL: 20 * time.Second}, apitest.Noon.Add(time.Second)); r.Detail.GetKind() != "expired" {
		t.Errorf("expired 4 s ago: %s %s", r.Code, r.Text)
	}

	// After a jump it is open which clock is right, where they differ.
	now.Jump(time.Hour)
	if r := ask(devissuer.Params{Claims: map[string]any{"nbf": now.Now().Unix()}}, now.Now()); !active(r) {
		t.Errorf("a new login after a sleep: %s %s", r.Code, r.Text)
	}
	if r := ask(devissuer.Params{TTL: time.Minute}, now.Now().Add(-time.Hour)); r.Detail.GetKind() != "clock" || r.Retry == "" {
		t.Errorf("a token that has expired by one clock only: %s %s", r.Code, r.Text)
	}
	if r := ask(devissuer.Params{TTL: 3 * time.Hour}, now.Now().Add(-time.Hour)); !active(r) {
		t.Errorf("a token that both clocks take: %s %s", r.Code, r.Text)
	}
}

func active(r apitest.Reply) bool {
	m, ok := r.Message.(*revokdv1.CheckResponse)
	return ok && m.GetVerdict() == revokdv1.Verdict_VERDICT_ACTIVE
}
