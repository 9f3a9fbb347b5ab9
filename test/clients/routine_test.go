//go:build long && unix

package clients_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// Voters change, a disk is replaced, and nodes freeze and restart, one at a time. No check of a good token fails, and no
// logout with a deadline of 5 s, which the manual asks for.
func TestClientRoutine(t *testing.T) {
	f := harness.NewFleet(t, 3)
	ctx, stop := context.WithCancel(t.Context())
	var work sync.WaitGroup
	defer work.Wait()
	defer stop()

	// Six clients, of both modes, check and log out throughout.
	var doing atomic.Value
	doing.Store("the start")
	var checks atomic.Int64
	logouts := make([]atomic.Int64, 6)
	for i := range logouts {
		c := harness.OpenReplica(t, replica.Config{Addrs: harness.Addrs(f.Nodes...), Mode: replica.Mode(i % 2)})
		work.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(2 * time.Millisecond) { // leaves the processor to the nodes
				checks.Add(1)
				if v := c.Check(harness.ClaimsOf("good", time.Now())); v.Status != revocation.Active {
					t.Errorf("%s: Check = %s (%s), want Active; status: %+v",
						doing.Load(), v.Status, v.Cause, c.Status())
					return
				}
			}
		})
		work.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) { // as above
				user := fmt.Sprint("user-", i, "-", logouts[i].Add(1))
				token := harness.ClaimsOfUser(user, time.Now().Add(-time.Minute))
				call, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				_, err := c.Revoke(call, replica.Match{"iss": harness.Issuer, "sub": user})
				cancel()
				if v := c.Check(token); err != nil || v.Status != revocation.Revoked {
					t.Errorf("%s: Revoke = %v, then Check = %s; want nil and Revoked; status: %+v",
						doing.Load(), err, v.Status, c.Status())
					return
				}
			}
		})
	}

	// step runs do, and waits until each client has begun three more logouts.
	step := func(what string, do func()) {
		t.Helper()
		doing.Store(what)
		do()
		for i := range logouts {
			from := logouts[i].Load()
			f.Until(what+": further logouts", func() error {
				if n := logouts[i].Load() - from; n < 3 && !t.Failed() {
					return fmt.Errorf("%d", n)
				}
				return nil
			})
		}
		if t.Failed() {
			t.FailNow()
		}
	}
	awaitHealthy := func() { // all nodes vote, and have seen each other
		t.Helper()
		f.AwaitVoters(3)
		for _, m := range f.Nodes {
			f.Until(m.Name+" reaches all voters", func() error {
				_, err := f.Revoke(t.Context(), m, "all", &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_ALL})
				return err
			})
		}
	}

	step("a voter is removed and added", func() { // a node for development adds it again by itself
		remove := &revokdv1.ChangeVotersRequest{Change: &revokdv1.ChangeVotersRequest_Remove{Remove: "n3"}}
		if _, err := f.Nodes[0].Admin.ChangeVoters(t.Context(), connect.NewRequest(remove)); err != nil {
			t.Fatal(err)
		}
		f.Until("three voters again", func() error {
			if res, err := f.Check(f.Nodes[0], "good"); err != nil || res.GetVerdict() != revokdv1.Verdict_VERDICT_ACTIVE {
				t.Fatalf("Check(good) at n1 = %v, %v; want Active", res, err)
			}
			res, err := f.Nodes[0].Admin.Members(t.Context(), connect.NewRequest(&revokdv1.MembersRequest{}))
			if err == nil && len(res.Msg.GetVoters().GetNames()) != 3 {
				err = fmt.Errorf("%v", res.Msg.GetVoters())
			}
			return err
		})
		awaitHealthy()
	})
	step("a disk is replaced", func() {
		f.Kill(f.Nodes[1])
		if err := os.RemoveAll(filepath.Join(f.Home, "n2", "journal")); err != nil {
			t.Fatal(err)
		}
		f.Start(f.Nodes[1])
		awaitHealthy()
	})
	for _, m := range f.Nodes {
		step(m.Name+" is frozen", func() { harness.Freeze(t, m.Proc) })
		step(m.Name+" wakes", func() {
			if err := m.Proc.Signal(syscall.SIGCONT); err != nil {
				t.Fatal(err)
			}
			awaitHealthy()
		})
		step(m.Name+" is killed", func() { f.Kill(m) })
		step(m.Name+" starts", func() { f.Start(m); awaitHealthy() })
	}

	var total int64
	for i := range logouts {
		total += logouts[i].Load()
	}
	t.Logf("%d checks and %d logouts, none failed", checks.Load(), total)
}
