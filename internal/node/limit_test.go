package node

import (
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/ttlstore"
)

// fillUp writes revocations until the node is full. Half of them expire after a minute, and the others an hour later.
func fillUp(t *testing.T, n *Node) {
	t.Helper()
	for id := 0; ; {
		requests := make([]revocation.Request, MaxBatch)
		for i := range requests {
			id++
			requests[i] = deny(t, strconv.Itoa(id))
			requests[i].ExpiresAt = start.Add(time.Minute + time.Duration(id%2)*time.Hour).UnixMilli()
		}

		results, _, err := n.Write(t.Context(), requests, WriteOptions{})
		if err != nil {
			t.Fatalf("Write: %v", err)
		}
		if err := results[MaxBatch-1].Err; errors.Is(err, revocation.ErrFull) {
			return
		} else if err != nil {
			t.Fatalf("error of the last request = %v, want none or ErrFull", err)
		}
	}
}

// A node reports the obstacle "full", with the flag whose limit it has reached, only while it is full: once expired
// records are evicted, the obstacle is gone and writes succeed.
func TestNodeReportsItsLimitOnlyWhileFull(t *testing.T) {
	for setting, cfg := range map[string]Config{
		"--max-memory":       {Store: ttlstore.Config{MaxBytes: 16 << 20}},
		"--max-records":      {Store: ttlstore.Config{MaxItems: 500}},
		"--max-node-records": {NodeRecords: 500},
	} {
		t.Run(setting, func(t *testing.T) {
			clk := clocktest.New(start)
			cfg.Clock, cfg.SweepEvery = clk, 10*time.Millisecond
			n := testNode(t, cfg)

			fillUp(t, n)
			for range 3 { // the replicator updates its count of the node's own records on ticks
				clk.Advance(6 * time.Second)
				n.replicator.step(replication.Tick{})
			}
			// The full node names the flag.
			full := func() string { return strings.Join(n.health.List().Of(health.LogoutsFull).Lines(), "") }
			if got := full(); !strings.Contains(got, setting) {
				t.Errorf("the condition of a full node is %q, want it to name %s", got, setting)
			}
			if st := n.Status().Table; cfg.NodeRecords == 0 && st.Items != st.Limit {
				t.Errorf("Status().Table.Limit of a full node = %d, want its %d records", st.Limit, st.Items)
			}

			// The half of the records that fillUp gave one minute expire, and their slack passes.
			clk.Advance(20 * time.Minute)
			n.tick()
			n.table.Sweep(n.Now())
			n.replicator.step(replication.Tick{})
			if got := full(); got != "" {
				t.Errorf("the condition after the eviction is %q, want none", got)
			}
			mustWrite(t, n, revocation.Request{Match: match(t, "iss=i,sub=alice")})
		})
	}
}

// A full node still takes an admin's blocks and unblocks, up to a reserve, so that an attacker can be locked out. They
// survive a restart.
func TestFullNodeTakesBlocksOfAdmins(t *testing.T) {
	t.Parallel()
	cfg := Config{Dir: t.TempDir(), Store: ttlstore.Config{MaxItems: 100}}
	n, stop := runNode(t, cfg)
	defer stop()
	fillUp(t, n)
	try := func(action revocation.Action, sub string, admin bool) error {
		r := revocation.Request{Action: action, Match: match(t, "iss=i,sub="+sub)}
		o := WriteOptions{Writer: &Writer{Remote: true, Admin: admin}}
		results, _, err := n.Write(t.Context(), []revocation.Request{r}, o)
		if err != nil {
			t.Fatalf("Write: %v", err)
		}
		return results[0].Err
	}

	// Only blocks and unblocks of an admin get through. The last argument of try says whether the writer is an admin.
	if err := try(revocation.Block, "alice", false); !errors.Is(err, revocation.ErrFull) {
		t.Errorf("Write(a writer's block) = %v, want ErrFull", err)
	}
	if err := try(revocation.Revoke, "alice", true); !errors.Is(err, revocation.ErrFull) {
		t.Errorf("Write(an admin's logout) = %v, want ErrFull", err)
	}
	if err := errors.Join(try(revocation.Block, "alice", true), try(revocation.Unblock, "bob", true)); err != nil {
		t.Fatalf("Write(an admin's block and unblock) = %v, want no error", err)
	}

	// Block users until a block is refused. That happens when the reserve of 1000 records beyond the limit of 100 is
	// used up. The table itself has more room, so no admitted record fails in the commit.
	for i := 0; try(revocation.Block, "user"+strconv.Itoa(i), true) == nil; i++ {
	}
	if items := n.Status().Table.Items; items < 1100 || items > 1110 {
		t.Errorf("the table has %d records when the reserve ends, want 1100 to 1110", items)
	}

	// alice is still blocked after a restart.
	stop()
	n, stop = runNode(t, cfg)
	defer stop()
	wantStatus(t, n, aliceToken(t, start, ""), revocation.Revoked)
}
