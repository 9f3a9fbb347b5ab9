package client

import (
	"fmt"
	"testing"
	"time"

	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
)

func changeKeys(t *testing.T, s *server, c node.KeyChange) {
	t.Helper()
	if err := s.node.ChangeKeys(t.Context(), c, 10*time.Second); err != nil {
		t.Fatalf("ChangeKeys: %v", err)
	}
}

// laterRing returns the ring of another cluster that has changed its primary key twice. No replica can adopt it.
func laterRing(t *testing.T) revocation.Ring {
	t.Helper()
	first, second := revocation.Key{8}, revocation.Key{9}
	ring, err := revocation.NewRing(first).Add(second)
	for _, k := range []revocation.Key{second, first} {
		if err == nil {
			ring, err = ring.Use(k.ID())
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return ring
}

// Replicas of both modes go with the cluster from key to key, those that are there and those that come later.
func TestReplicaRotation(t *testing.T) {
	t.Parallel()
	s := newServer(t, "127.0.0.1:0")
	s.revoke(t, denyOldTokens(t, 0, 10)...)
	modes := map[string]Mode{"full": Full, "filter": Filter}
	replicas := map[string]*Client{}
	called := make(chan string, 2)
	for name, mode := range modes {
		c := openReady(t, Config{Addrs: []string{s.addr}, Mode: mode, AskTimeout: 10 * time.Second})
		replicas[name] = c
		c.OnRevoked(aliceClaims(t, "old11"), func(revocation.Verdict) { called <- name })
	}
	next := revocation.Key{7}
	changeKeys(t, s, node.KeyChange{Add: next})
	changeKeys(t, s, node.KeyChange{Use: next.ID()})
	s.revoke(t, denyOldTokens(t, 10, 10)...)
	for range modes {
		select {
		case <-called:
		case <-time.After(20 * time.Second):
			t.Fatal("nobody was called for a record under the newer key")
		}
	}
	check := func() {
		t.Helper()
		for name, c := range replicas {
			waitCaughtUp(t, c, s)
			for i := range 20 {
				if v := c.Check(aliceClaims(t, fmt.Sprint("old", i))); v.Status != revocation.Revoked {
					t.Fatalf("%s: old%d is %s (%s)", name, i, v.Status, v.Cause)
				}
			}
			wantStatus(t, c, "valid", revocation.Active)
		}
	}
	check()
	for name, mode := range modes {
		replicas["later "+name] = openReady(t, Config{Addrs: []string{s.addr}, Mode: mode, AskTimeout: 10 * time.Second})
	}
	check()
	for name, c := range replicas {
		if c.Status().Filter == nil {
			continue
		}
		f, err := c.fetchFilter(t.Context(), time.Millisecond)
		if err == nil {
			err = c.replaceFilter(f)
		}
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}
	check()
}

// A replica that is not told the newer key takes no record under it, and calls nothing active once its view is old.
func TestReplicaWithoutKey(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]Mode{"full": Full, "filter": Filter} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newServer(t, "127.0.0.1:0")
			s.revoke(t, denyOldTokens(t, 0, 10)...)
			c := openReady(t, Config{Addrs: []string{s.addr}, Mode: mode, MaxStaleness: time.Second, AskTimeout: 10 * time.Second})
			c.mu.Lock()
			c.offeredRing = laterRing(t) // hides the rings that the node sends
			c.mu.Unlock()
			next := revocation.Key{7}
			changeKeys(t, s, node.KeyChange{Add: next})
			changeKeys(t, s, node.KeyChange{Use: next.ID()})
			s.revoke(t, denyOldTokens(t, 10, 10)...)
			acknowledged := time.Now()
			for deadline := acknowledged.Add(20 * time.Second); ; time.Sleep(time.Millisecond) { // a view grows old by itself
				asked := time.Now()
				v := c.Check(aliceClaims(t, "old11"))
				if v.Cause == revocation.CauseStale {
					break
				}
				if v.Status == revocation.Active && asked.Sub(acknowledged) > time.Second || asked.After(deadline) {
					t.Fatalf("%s (%s) %s after it was acknowledged", v.Status, v.Cause, asked.Sub(acknowledged))
				}
			}
			wantStatus(t, c, "valid", revocation.Unknown)
			c.mu.Lock()
			c.offeredRing = revocation.Ring{}
			session := c.stream
			c.mu.Unlock()
			session.cancel() // the next session tells it again

			for deadline := time.Now().Add(20 * time.Second); c.Check(aliceClaims(t, "old11")).Status != revocation.Revoked; time.Sleep(time.Millisecond) { // between polls
				if time.Now().After(deadline) {
					t.Fatalf("%+v", c.Status())
				}
			}
		})
	}
}
