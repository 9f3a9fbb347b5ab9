package edge

import (
	"testing"
	"time"

	"github.com/revokd/revokd/internal/clock/clocktest"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/node"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// A lone node that was away believes no new time for ten minutes when it forgets records. Tokens
// begin and end by the wall clock all the same.
func TestTokensAfterDowntime(t *testing.T) {
	dir := t.TempDir()
	onDisk := func(now *clocktest.Fake) func(*setup) {
		return func(c *setup) { c.node.Durability, c.node.Dir, c.node.Clock = node.DurabilityDisk, dir, now }
	}
	t.Run("before", func(t *testing.T) { start(t, onDisk(clocktest.New(noon))) })
	now := clocktest.New(noon.Add(25 * time.Second))
	f := start(t, onDisk(now))
	if f.node.Now() >= now.Now().UnixMilli() {
		t.Fatal("guarded time is not behind")
	}
	ask := func(p devissuer.Params, at time.Time) reply {
		t.Helper()
		raw, err := f.dev.Mint(p, at)
		if err != nil {
			t.Fatal(err)
		}
		return f.post("Check", `{"token":"`+raw+`"}`)
	}
	begins := map[string]any{"nbf": now.Now().Unix()}
	if r := ask(devissuer.Params{Claims: begins}, now.Now()); !active(r) {
		t.Errorf("a new login: %s %s", r.code, r.text)
	}
	if r := ask(devissuer.Params{TTL: 20 * time.Second}, noon.Add(time.Second)); r.detail.GetKind() != "expired" {
		t.Errorf("expired 4 s ago: %s %s", r.code, r.text)
	}

	// After a jump it is open which clock is right, where they differ.
	now.Jump(time.Hour)
	if r := ask(devissuer.Params{TTL: time.Minute}, now.Now().Add(-time.Hour)); r.detail.GetKind() != "clock" || r.retry == "" {
		t.Errorf("a token that has expired by one clock only: %s %s", r.code, r.text)
	}
	if r := ask(devissuer.Params{TTL: 3 * time.Hour}, now.Now().Add(-time.Hour)); !active(r) {
		t.Errorf("a token that both clocks take: %s %s", r.code, r.text)
	}
}

func active(r reply) bool {
	m, ok := r.message.(*revokdv1.CheckResponse)
	return ok && m.GetVerdict() == revokdv1.Verdict_VERDICT_ACTIVE
}
