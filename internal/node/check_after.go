package node

import (
	"context"
	"slices"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
)

// CheckAfter is [Node.Check] with options and read-your-writes consistency. after holds consistency tokens, the values
// of the header Revokd-After: see [Receipt.After].
//
// The verdict reflects the writes that the consistency tokens name, including unblocks and exemptions. If they have not
// been replicated here yet, CheckAfter waits for half a second, or half of the time that ctx has left if that is less.
// After that the verdict is Unknown, with the cause [revocation.CauseAfter]. If c is denied by its id, it is Revoked
// without waiting. Consistency tokens that this cluster did not issue are ignored.
func (n *Node) CheckAfter(
	ctx context.Context, c *revocation.Claims, o view.CheckOptions, after []string,
) revocation.Verdict {
	if o.Freshness == view.Now {
		// The quorum read takes the place of the limit on staleness. If it fails, AfterRead turns Active into Unknown.
		err := n.ReadNow(ctx)
		return view.AfterRead(n.CheckAfter(ctx, c, view.CheckOptions{Freshness: view.Any}, after), err == nil)
	}
	if len(after) == 0 {
		return n.check(c, o)
	}

	needs, readable := n.afterCodec.Read(after, n.Now())
	v, _ := n.afterCodec.Check(ctx, n.replicator, needs, readable, func() revocation.Verdict {
		return n.check(c, o)
	})
	return v
}

// Holds reports whether this node has the writes that the consistency tokens name. It waits as [Node.CheckAfter] does.
func (n *Node) Holds(ctx context.Context, after []string) bool {
	return n.afterCodec.Holds(ctx, n.replicator, after, n.Now())
}

// consistencyToken encodes the positions of a write as a value for the header Revokd-After.
func (n *Node) consistencyToken(list []Position) string {
	positions := make([]view.Position, len(list))
	for i, p := range list {
		positions[i] = view.Position(p)
	}
	return n.afterCodec.Text(positions, n.Now())
}

// afterWaiter is a check that waits for the writes named in its consistency tokens. replicator.mu guards it until done
// is closed.
type afterWaiter struct {
	needs []view.Position // the positions of those writes
	done  chan struct{}   // closed when this node has reached all of them
}

// Holds reports whether this node has every record up to these positions.
func (r *replicator) Holds(needs []view.Position) bool {
	if len(needs) == 0 {
		return true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return view.Reached(r.core, needs)
}

// Reach waits until this node has every record up to these positions, or ctx ends. It reports whether they arrived.
func (r *replicator) Reach(ctx context.Context, needs []view.Position) bool {
	w := &afterWaiter{needs, make(chan struct{})}
	r.mu.Lock()
	if view.Reached(r.core, needs) {
		r.mu.Unlock()
		return true
	}
	if r.ended {
		r.mu.Unlock()
		return false
	}
	r.afterWaiters = append(r.afterWaiters, w)
	r.mu.Unlock()

	select {
	case <-w.done:
		return true
	case <-ctx.Done():
	}

	// The records may have arrived just as ctx ended, so look once more.
	r.mu.Lock()
	defer r.mu.Unlock()
	r.afterWaiters = slices.DeleteFunc(r.afterWaiters, func(x *afterWaiter) bool { return x == w })
	return view.Reached(r.core, needs)
}

// wakeAfterWaiters wakes the checks whose awaited records have arrived. r.mu must be held.
func (r *replicator) wakeAfterWaiters() {
	r.afterWaiters = slices.DeleteFunc(r.afterWaiters, func(w *afterWaiter) bool {
		ok := view.Reached(r.core, w.needs)
		if ok {
			close(w.done)
		}
		return ok
	})
}
