//go:build long && unix

package e2e_test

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
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// Voters change, a disk is replaced, and nodes freeze and restart, one at a time. No check of a good token fails, and no
// logout with a deadline of 3 s.
func TestClientRoutine(t *testing.T) {
	f := newFleet(t, 3)
	ctx, stop := context.WithCancel(t.Context())
	var work sync.WaitGroup
	defer work.Wait()
	defer stop()
	var doing atomic.Value
	doing.Store("the start")
	var checks atomic.Int64
	logouts := make([]atomic.Int64, 6)
	for i := range logouts {
		c := open(t, replica.Config{Addrs: addrs(f.nodes...), Mode: replica.Mode(i % 2)})
		work.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(2 * time.Millisecond) { // leaves the processor to the nodes
				checks.Add(1)
				if v := c.Check(claimsOf("good", time.Now())); v.Status != revocation.Active {
					t.Errorf("%s: a good token is %s (%s): %+v", doing.Load(), v.Status, v.Cause, c.Status())
					return
				}
			}
		})
		work.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) { // as above
				user := fmt.Sprint("user-", i, "-", logouts[i].Add(1))
				token := claimsFor(user, time.Now().Add(-time.Minute))
				call, cancel := context.WithTimeout(t.Context(), 3*time.Second)
				_, err := c.RevokeSubject(call, issuer, user)
				cancel()
				if v := c.Check(token); err != nil || v.Status != revocation.Revoked {
					t.Errorf("%s: the token is %s after its logout: %v: %+v", doing.Load(), v.Status, err, c.Status())
					return
				}
			}
		})
	}
	step := func(what string, do func()) {
		t.Helper()
		doing.Store(what)
		do()
		for i := range logouts {
			from := logouts[i].Load()
			f.until(what+": further logouts", func() error {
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
	whole := func() { // all nodes vote, and have seen each other
		t.Helper()
		f.voters(3)
		for _, m := range f.nodes {
			f.until(m.name+" reaches all voters", func() error {
				_, err := f.revoke(t.Context(), m, "all", &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_ALL})
				return err
			})
		}
	}
	step("a voter is removed and added", func() { // a node for development adds it again by itself
		remove := &revokdv1.ChangeVotersRequest{Change: &revokdv1.ChangeVotersRequest_Remove{Remove: "n3"}}
		if _, err := f.nodes[0].adm.ChangeVoters(t.Context(), connect.NewRequest(remove)); err != nil {
			t.Fatal(err)
		}
		f.until("three voters again", func() error {
			if res, err := f.check(f.nodes[0], "good"); err != nil || res.GetVerdict() != revokdv1.Verdict_VERDICT_ACTIVE {
				t.Fatalf("the node: %v: %v", res, err)
			}
			res, err := f.nodes[0].adm.Members(t.Context(), connect.NewRequest(&revokdv1.MembersRequest{}))
			if err == nil && len(res.Msg.GetVoters().GetNames()) != 3 {
				err = fmt.Errorf("%v", res.Msg.GetVoters())
			}
			return err
		})
		whole()
	})
	step("a disk is replaced", func() {
		f.kill(f.nodes[1])
		if err := os.RemoveAll(filepath.Join(f.home, "n2", "journal")); err != nil {
			t.Fatal(err)
		}
		f.start(f.nodes[1])
		whole()
	})
	for _, m := range f.nodes {
		step(m.name+" is frozen", func() { freeze(t, m.proc) })
		step(m.name+" wakes", func() {
			if err := m.proc.Signal(syscall.SIGCONT); err != nil {
				t.Fatal(err)
			}
			whole()
		})
		step(m.name+" is killed", func() { f.kill(m) })
		step(m.name+" starts", func() { f.start(m); whole() })
	}
	var total int64
	for i := range logouts {
		total += logouts[i].Load()
	}
	t.Logf("%d checks and %d logouts, none failed", checks.Load(), total)
}
