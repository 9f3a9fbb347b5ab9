package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/follow"
	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/shared/transport"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/shared/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

const (
	// HeaderAfter carries consistency tokens.
	HeaderAfter = "Revokd-After"

	// awaitTimeout limits the wait for a write to reach this replica.
	awaitTimeout = 5 * time.Second
	// switchDelay is how long the current node has to deliver a write that another node took.
	switchDelay = 250 * time.Millisecond
	// minSessionTime is the least time that a session gets before the replica reconnects to a load balancer in search
	// of a write.
	minSessionTime = 50 * time.Millisecond
)

// Pool returns the nodes, for calls. The replica's node comes first.
func (r *Replica) Pool() *nodepool.Pool { return r.pool }

// Call is [nodepool.Call] on the replica's pool. If a write has failed, and is stored and confirmed all the same, it
// waits until this replica holds it. The caller gets the node's error in any case.
func (r *Replica) Call(ctx context.Context, m nodepool.Retries, call nodepool.Attempt[any]) nodepool.Outcome[any] {
	o := nodepool.Call(ctx, r.pool, m, call)
	refused, ok := errors.AsType[*connect.Error](o.Err)
	if ok && o.Node.Addr != "" && refused.Meta().Get(HeaderAfter) != "" && wire.Detail[revokdv1.Receipt](o.Err) == nil {
		_ = r.Await(ctx, o.Node, nil, refused.Meta().Values(HeaderAfter))
	}
	return o
}

// Nodes returns every node that the replica knows.
func (r *Replica) Nodes(ctx context.Context) (all []nodepool.Node) {
	for _, addr := range r.pool.Addrs(ctx) {
		all = append(all, r.pool.Node(addr))
	}
	return all
}

// Logout is [Replica.Call] for a logout. A node answers only once a new login works, so a hedged attempt on another
// node, which would move the cutoff, is delayed by that long.
func (r *Replica) Logout(ctx context.Context, call nodepool.Attempt[any]) nodepool.Outcome[any] {
	wait := r.loginDelay()
	turn := make(chan struct{}, 1)    // held by the attempt that is calling its node
	var overlapped atomic.Bool        // whether an attempt was sent without its turn
	var sent, succeeded atomic.Uint64 // how many were sent, and a bit for each that has succeeded
	o := r.Call(ctx, nodepool.Write, func(ctx context.Context, n nodepool.Node, _ func()) (_ any, err error) {
		// Wait until the previous attempt has failed, or has had the time to answer.
		select {
		case turn <- struct{}{}:
			defer func() {
				if err != nil { // after a success keep the turn, or a waiting attempt could still reach its node
					<-turn
				}
			}()
		case <-time.After(wait):
			overlapped.Store(true)
		case <-ctx.Done():
			return nil, ctx.Err()
		}

		number := sent.Add(1)
		value, err := call(ctx, n, func() {})
		if err == nil {
			succeeded.Or(1 << number)
		}
		return value, err
	})

	// A node that was sent the logout later may have set a later cutoff, or may still do so.
	if o.Later > 0 && overlapped.Load() && succeeded.Load() != 1<<sent.Load() {
		if o.Err == nil && !sleep(ctx, transport.WriteWindow+wait) {
			o.Err = errors.Join(errors.New("the logout is done, but a new login may not work yet"), ctx.Err())
		}
	} else {
		o.Later = 0
	}
	return o
}

// loginDelay returns the longest time from a logout until a new login works.
func (r *Replica) loginDelay() time.Duration {
	policy := r.Policy()
	skew := policy.Default.Skew
	for _, issuer := range policy.IssuerNames() {
		skew = max(skew, policy.Settings(issuer).Skew)
	}
	return skew + time.Second
}

// Codec waits for the cluster's key, and returns what makes consistency tokens.
func (r *Replica) Codec(ctx context.Context) (*view.After, error) {
	if r.snap.Load().phase == empty {
		r.retryNow.Signal()
		ctx, cancel := context.WithTimeout(ctx, awaitTimeout)
		defer cancel()
		if err := r.wait(ctx, func() bool { return r.snap.Load().phase != empty }); err != nil {
			return nil, err
		}
	}
	return r.snap.Load().cluster.after, nil
}

// Await waits until the next check sees a write that the node from has taken. The write is that of the receipt or, if
// that has no positions, of the consistency tokens in after.
func (r *Replica) Await(ctx context.Context, from nodepool.Node, receipt *revokdv1.Receipt, after []string) error {
	ctx, cancel := context.WithTimeout(ctx, awaitTimeout)
	defer cancel()

	w := write{addr: from.Addr, confirmed: receipt.GetConfirmed()}
	for _, p := range receipt.GetPositions() {
		w.needs = append(w.needs, view.Position{Origin: replication.OriginID(p.GetOrigin()), Number: p.GetNumber()})
	}
	if c := r.snap.Load().cluster; c != nil && len(w.needs) == 0 {
		w.needs, _ = c.after.Read(after, r.now.Load()) // the tokens come from a node, so they are readable
	}

	err := r.await(ctx, w)
	if fallback := r.snap.Load().fallback; fallback != nil && err == nil {
		// If the fallback is closed meanwhile, the table has taken over with all that it had.
		if err := fallback.await(ctx, w); !errors.Is(err, ErrClosed) {
			return err
		}
	}
	return err
}

// write is a write that a mirror waits for.
type write struct {
	addr      string // of the node that took it
	needs     []view.Position
	confirmed []string // the names of the nodes that have it
}

// await waits until this mirror holds a write, or is sure to get it before it takes over from its fallback. If the
// current node does not deliver the write in time, the mirror moves to the node that took it.
func (m *mirror) await(ctx context.Context, w write) error {
	holds := func() bool {
		s := m.snap.Load()
		return s.fallback != nil && !s.caughtUp || view.Reached(m.core, w.needs)
	}
	m.mu.Lock()
	if !holds() {
		m.promptLocked()
	}
	m.mu.Unlock()

	// Wait in steps. After each step without the write, consider a move.
	delay := m.pool.TimeShare(ctx, switchDelay, 4) // how long a node gets to deliver the write
	for moved, stepTime := false, delay; ; {
		step, cancel := context.WithTimeout(ctx, max(stepTime, time.Millisecond))
		err := m.wait(step, holds)
		cancel()
		if err == nil {
			return nil
		}
		if ctx.Err() != nil || errors.Is(err, ErrClosed) {
			return fmt.Errorf("the write is done, but this replica does not have it yet: %w", err)
		}

		m.mu.Lock()
		s, mono := m.link.Session(), m.clock.Mono()
		// Move a second time only if there is no session: the attempt may be waiting for a silent address.
		elsewhere := s.Addr != w.addr && (!moved || !s.Open())
		// The only address may be a load balancer. A silent session is then with another node than the write was.
		single := len(m.pool.Known()) == 1 && m.snap.Load().caughtUp
		silent := single && (!s.Open() || mono-s.Heard >= delay)
		// Keep an attempt that is younger than delay, or writes on different nodes would keep forcing moves.
		hadItsTime := mono-s.Began >= delay

		switch {
		case m.balancedLocked() && s.Active() && m.nodeLacksLocked(w):
			stepTime = minSessionTime // the balancer may pick this node again and again, so try often
			if mono-s.Began >= minSessionTime {
				m.tellLocked(follow.Move{Addr: w.addr})
			}
		case !s.Active(), hadItsTime && (silent || elsewhere):
			moved, delay = true, 2*delay // a distant node must get the time for its handshake
			stepTime = delay
			m.retryNow.Signal()
			m.tellLocked(follow.Move{Addr: w.addr})
		}
		m.mu.Unlock()
	}
}

// nodeLacksLocked reports whether the current node has not confirmed a write, and has nothing more to deliver.
func (m *mirror) nodeLacksLocked(w write) bool {
	return slices.ContainsFunc(m.core.Peers(), func(p replication.PeerStats) bool {
		return p.Timed && p.Ahead == 0 && !slices.Contains(w.confirmed, p.Name)
	})
}
