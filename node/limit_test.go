package node

import (
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/ttlstore"
)

// fillUp writes until the node is full. Every other revocation expires after a minute.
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
			t.Fatal(err)
		}
	}
}

func TestEvictionEndsFullness(t *testing.T) {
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
			for range 3 { // the count of the node's own records catches up
				clk.Advance(6 * time.Second)
				n.replicator.step(replication.Tick{})
			}
			if got := n.Obstacles()["full"]; !strings.Contains(got, setting) {
				t.Errorf("a full node says %q", got)
			}
			if st := n.Status().Table; cfg.NodeRecords == 0 && st.Items != st.Limit {
				t.Errorf("full at %d records, but the status shows a limit of %d", st.Items, st.Limit)
			}
			clk.Advance(20 * time.Minute)
			n.tick()
			n.table.Sweep(n.Now())
			n.replicator.step(replication.Tick{})
			if got := n.Obstacles()["full"]; got != "" {
				t.Errorf("after the eviction: %s", got)
			}
			write(t, n, revocation.Request{Match: match(t, "iss=i,sub=alice")})
		})
	}
}

func TestFullNodeTakesBlocksOfAdmins(t *testing.T) {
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
	if err := try(revocation.Block, "alice", false); !errors.Is(err, revocation.ErrFull) {
		t.Errorf("a writer's block: %v", err)
	}
	if err := try(revocation.Revoke, "alice", true); !errors.Is(err, revocation.ErrFull) {
		t.Errorf("an admin's logout: %v", err)
	}
	if err := errors.Join(try(revocation.Block, "alice", true), try(revocation.Unblock, "bob", true)); err != nil {
		t.Fatal(err)
	}
	// The reserve ends before the table does, so no admitted record fails on the disk's side of the commit.
	for i := 0; try(revocation.Block, "user"+strconv.Itoa(i), true) == nil; i++ {
	}
	if items := n.Status().Table.Items; items < 1100 || items > 1110 {
		t.Errorf("the reserve ends at %d records", items)
	}
	stop()
	n, stop = runNode(t, cfg)
	defer stop()
	wantStatus(t, n, token(t, start, ""), revocation.Revoked)
}
