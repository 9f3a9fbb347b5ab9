//go:build unix

package e2e_test

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/sweep"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// A receipt names the nodes that hold a write. While one voter is frozen, AckAll fails and AckQuorum succeeds.
func TestClientReceipts(t *testing.T) {
	t.Parallel()
	f := harness.NewFleet(t, 3)
	c := harness.OpenReplica(t, replica.Config{Addrs: harness.Addrs(f.Nodes[0])})

	token := replica.Match{"iss": harness.Issuer, "jti": "r"}
	for level, least := range map[replica.Ack]int{replica.AckLocal: 1, replica.AckQuorum: 2, replica.AckDefault: 2, replica.AckAll: 3} {
		r, err := c.Revoke(t.Context(), token, replica.Acknowledged(level, 10*time.Second))
		if err != nil || !r.Durable || len(r.Confirmed) < least || level != replica.AckDefault && r.Ack < level {
			t.Errorf("Revoke(level %d) = %+v, %v; want it durable on at least %d nodes", level, r, err, least)
		}
	}
	if harness.Verdict(c, "r") != revocation.Revoked {
		t.Error("a write is not seen by its own client")
	}

	// Single writes while n3 is frozen.
	harness.Freeze(t, f.Nodes[2].Proc)
	r, err := c.Revoke(t.Context(), replica.Match{"iss": harness.Issuer, "jti": "r2"}, replica.Acknowledged(replica.AckAll, 3*time.Second))
	if !errors.Is(err, replica.ErrNotConfirmed) || !slices.Equal(r.Unconfirmed, []string{"n3"}) || len(r.Confirmed) != 2 {
		t.Errorf("Revoke(AckAll) = %+v, %v; want ErrNotConfirmed with only n3 unconfirmed", r, err)
	}
	if harness.Verdict(c, "r2") != revocation.Revoked {
		t.Error("the token of the unconfirmed write is not Revoked, although two nodes hold the write")
	}
	if r, err := c.Revoke(t.Context(), replica.Match{"iss": harness.Issuer, "jti": "r3"}, replica.Acknowledged(replica.AckQuorum, 10*time.Second)); err != nil || len(r.Confirmed) != 2 {
		t.Errorf("Revoke(AckQuorum) = %+v, %v; want 2 confirmations", r, err)
	}

	// Bulk writes, before and after n3 resumes.
	some := func(yield func(replica.Item) bool) {
		for i := range 10 {
			if !yield(replica.Item{Match: replica.Match{"iss": harness.Issuer, "jti": fmt.Sprint("all-", i)}}) {
				return
			}
		}
	}
	if b, err := c.RevokeAll(t.Context(), some, nil, replica.Acknowledged(replica.AckAll, 3*time.Second)); !errors.Is(err, replica.ErrNotConfirmed) || b.Acknowledged != 0 || len(b.Receipt.Confirmed) != 2 {
		t.Errorf("RevokeAll(AckAll) = %+v, %v; want ErrNotConfirmed, 0 acknowledged and 2 confirmations", b, err)
	}
	if err := f.Nodes[2].Proc.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	if b, err := c.RevokeAll(t.Context(), some, nil, replica.Acknowledged(replica.AckAll, 10*time.Second)); err != nil || b.Acknowledged != 10 || len(b.Receipt.Confirmed) != 3 {
		t.Errorf("RevokeAll(AckAll) = %+v, %v; want 10 acknowledged and 3 confirmations", b, err)
	}
}

// relay is a TCP proxy between a client and a node. While mute is set, it drops what the node sends.
type relay struct {
	ln   net.Listener
	mute atomic.Bool
	lag  atomic.Int64 // a Duration by which it delays what the node sends
	to   string
	mu   sync.Mutex // guards open
	open []net.Conn
	work sync.WaitGroup
}

func newRelay(t *testing.T, to string) *relay {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := &relay{ln: ln, to: to}
	r.work.Go(r.accept)
	t.Cleanup(func() {
		_ = ln.Close()
		r.cut()
		r.work.Wait()
	})
	return r
}

func (r *relay) accept() {
	for {
		a, err := r.ln.Accept()
		if err != nil {
			return
		}
		b, err := net.Dial("tcp", r.to)
		if err != nil {
			_ = a.Close()
			continue
		}
		r.mu.Lock()
		r.open = append(r.open, a, b)
		r.mu.Unlock()
		r.work.Go(func() { r.pipe(b, a, false) })
		r.work.Go(func() { r.pipe(a, b, true) })
	}
}

func (r *relay) pipe(to, from net.Conn, answers bool) {
	defer to.Close()
	b := make([]byte, 32<<10)
	for {
		n, err := from.Read(b)
		if answers {
			time.Sleep(time.Duration(r.lag.Load())) // the latency of the link
		}
		if n > 0 && !(answers && r.mute.Load()) {
			if _, err := to.Write(b[:n]); err != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// cut ends all connections.
func (r *relay) cut() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.open {
		_ = c.Close()
	}
	r.open = nil
}

// A node is killed after it has written and before its answer arrives: the client carries the call out on another node. A token
// that was issued between the two attempts is revoked too.
func TestClientAnswerLost(t *testing.T) {
	t.Parallel()
	f := harness.NewFleet(t, 3)
	relays := map[string]*relay{}
	var list []string
	for _, m := range f.Nodes {
		r := newRelay(t, "127.0.0.1:"+m.Port)
		relays[r.ln.Addr().String()] = r
		list = append(list, r.ln.Addr().String())
	}
	c := harness.OpenReplica(t, replica.Config{Addrs: list})

	for round := range 3 {
		f.Until("the replica has a node", func() error {
			if c.Status().Node == "" {
				return errors.New("none")
			}
			return nil
		})

		// Revoke a user through a relay that drops the response.
		used := relays[c.Status().Node]
		m := f.ByAddr(used.to)
		used.mute.Store(true)
		sub := fmt.Sprint("user-", round)
		type outcome struct {
			r   replica.Receipt
			err error
		}
		done := make(chan outcome, 1)
		between := time.Now().Add(10 * time.Millisecond) // the second attempt waits for the first
		go func() {
			r, err := c.Revoke(t.Context(), replica.Match{"iss": harness.Issuer, "sub": sub})
			done <- outcome{r, err}
		}()
		old := harness.ClaimsOfUser(sub, time.Now().Add(-time.Minute))
		var other *harness.Member
		for _, o := range f.Running() {
			if o != m {
				other = o
			}
		}
		f.Until("the write is there without its answer", func() error {
			payload := fmt.Appendf(nil, `{"iss":%q,"sub":%q,"iat":%d,"exp":%d}`, harness.Issuer, sub, time.Now().Unix()-60, time.Now().Unix()+60)
			res, err := other.API.Check(t.Context(), connect.NewRequest(&revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Payload{Payload: payload}}))
			if err == nil && res.Msg.GetVerdict() != revokdv1.Verdict_VERDICT_REVOKED {
				err = fmt.Errorf("%s", res.Msg)
			}
			return err
		})

		// Kill the node, so that the client retries at another.
		renewed := harness.ClaimsOfUser(sub, between)
		time.Sleep(time.Until(between.Add(2 * time.Millisecond))) // the retry's cutoff must be a later millisecond
		f.Kill(m)
		used.cut()

		o := <-done
		if o.err != nil || o.r.Outcome != "covered" && o.r.Outcome != "revoked" {
			t.Fatalf("round %d: Revoke = %+v, %v; want covered or revoked", round, o.r, o.err)
		}
		if v := c.Check(old); v.Status != revocation.Revoked {
			t.Errorf("round %d: Check(an older token) = %+v, want Revoked", round, v)
		}
		if v := c.Check(renewed); v.Status != revocation.Revoked {
			t.Errorf("round %d: Check(a token issued between the attempts) = %+v, want Revoked", round, v)
		}
		used.mute.Store(false)
		f.Start(m)
	}
}

// A revocation on one node is visible in the replica of a client of another one.
func TestClientVisible(t *testing.T) {
	t.Parallel()
	f := harness.NewFleet(t, 3)
	c := harness.OpenReplica(t, replica.Config{Addrs: harness.Addrs(f.Nodes[1])})
	f.MeasureVisibility(t, c, f.Nodes[0], sweep.Size(t, 50, 300), "a client of another node")
}
