package edge_test

import (
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/testkit/apitest"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// After a restart, the time by which a single node expires records lags behind the wall clock for a while. The node
// still compares a token's nbf and exp with the wall clock.
func TestTokenTimesUseWallClockAfterRestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	onDisk := func(now *clocktest.Fake) func(*apitest.Setup) {
		return func(c *apitest.Setup) { c.Node.Durability, c.Node.Dir, c.Node.Clock = node.DurabilityDisk, dir, now }
	}

	// Stop a node at noon, and restart it 25 s later.
	t.Run("first run", func(t *testing.T) { apitest.Start(t, onDisk(clocktest.New(apitest.Noon))) })
	now := clocktest.New(apitest.Noon.Add(25 * time.Second))
	f := apitest.Start(t, onDisk(now))
	if f.Node.Now() >= now.Now().UnixMilli() {
		t.Fatalf("Node.Now() = %d, want it behind the wall clock", f.Node.Now())
	}
	checkTokenMintedAt := func(p devissuer.Params, at time.Time) apitest.Reply {
		t.Helper()
		raw, err := f.Dev.Mint(p, at)
		if err != nil {
			t.Fatal(err)
		}
		return f.Post("Check", `{"token":"`+raw+`"}`)
	}

	validFromNow := map[string]any{"nbf": now.Now().Unix()}
	if r := checkTokenMintedAt(devissuer.Params{Claims: validFromNow}, now.Now()); !isActive(r) {
		t.Errorf("Check of a new token = %s %s, want active", r.Code, r.Text)
	}
	if r := checkTokenMintedAt(devissuer.Params{TTL: 20 * time.Second},
		apitest.Noon.Add(time.Second)); r.Detail.GetKind() != "expired" {
		t.Errorf("Check of a token that expired 4 s ago = %s %s, want the refusal expired", r.Code, r.Text)
	}

	// After the wall clock jumps, the node cannot tell whether a token expired during the jump.
	now.Jump(time.Hour)
	if r := checkTokenMintedAt(devissuer.Params{Claims: map[string]any{"nbf": now.Now().Unix()}},
		now.Now()); !isActive(r) {
		t.Errorf("Check of a new token after the jump = %s %s, want active", r.Code, r.Text)
	}
	if r := checkTokenMintedAt(devissuer.Params{TTL: time.Minute},
		now.Now().Add(-time.Hour)); r.Detail.GetKind() != "clock" ||
		r.Retry == "" {
		t.Errorf("Check of a token that expired during the jump = %s %s, want the refusal clock and Retry-After",
			r.Code, r.Text)
	}
	if r := checkTokenMintedAt(devissuer.Params{TTL: 3 * time.Hour}, now.Now().Add(-time.Hour)); !isActive(r) {
		t.Errorf("Check of a token that outlives the jump = %s %s, want active", r.Code, r.Text)
	}
}

func isActive(r apitest.Reply) bool {
	m, ok := r.Message.(*revokdv1.CheckResponse)
	return ok && m.GetVerdict() == revokdv1.Verdict_VERDICT_ACTIVE
}
