package node

import (
	"context"
	"slices"

	"github.com/revokd/revokd/internal/view"
	"github.com/revokd/revokd/revocation"
)

// CheckAfter is CheckFresh for a caller that knows of earlier writes. after has values of the header Revokd-After: see [Receipt.After].
//
// The verdict includes these writes, also unblocks and keeps. If they are still on their way, CheckAfter waits for
// them: half a second, or half of the time that ctx has left if that is less. Then the verdict is Unknown, with the
// cause [revocation.CauseAfter]. A token that is denied by its id is Revoked at once. Values that no node of this
// cluster has made are ignored.
func (n *Node) CheckAfter(ctx context.Context, c *revocation.Claims, o CheckOptions, after []string) revocation.Verdict {
	if o.Freshness == FreshnessNow {
		err := n.ReadNow(ctx)
		return view.AfterRead(n.CheckAfter(ctx, c, CheckOptions{Freshness: FreshnessAny}, after), err == nil)
	}
	if len(after) == 0 {
		return n.CheckFresh(c, o)
	}
	needs, readable := n.after.Read(after, n.Now())
	v, _ := n.after.Check(ctx, n.replica, needs, readable, func() revocation.Verdict { return n.CheckFresh(c, o) })
	return v
}

// Holds reports whether this node has the writes that the caller knows of. It waits for them as CheckAfter does.
func (n *Node) Holds(ctx context.Context, after []string) bool {
	needs, readable := n.after.Read(after, n.Now())
	return readable && (n.replica.Holds(needs) || n.after.Wait(ctx, n.replica, needs))
}

// textOf returns the text for the positions of a write.
func (n *Node) textOf(list []Position) string {
	positions := make([]view.Position, len(list))
	for i, p := range list {
		positions[i] = view.Position(p)
	}
	return n.after.Text(positions, n.Now())
}

// reader is a check that waits for records. It is under replica.mu until done is closed.
type reader struct {
	needs []view.Position
	done  chan struct{}
}

// Holds reports whether this node has everything up to these positions.
func (r *replica) Holds(needs []view.Position) bool {
	if len(needs) == 0 {
		return true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.holdsLocked(needs)
}

func (r *replica) holdsLocked(needs []view.Position) bool {
	for _, p := range needs {
		if r.core == nil || !r.core.ReachedOrigin(p.Origin, p.Number) {
			return false
		}
	}
	return true
}

// Reach waits until this node has everything up to these positions, or ctx ends. It reports whether the node has it.
func (r *replica) Reach(ctx context.Context, needs []view.Position) bool {
	w := &reader{needs, make(chan struct{})}
	r.mu.Lock()
	if r.holdsLocked(needs) {
		r.mu.Unlock()
		return true
	}
	if r.ended {
		r.mu.Unlock()
		return false
	}
	r.readers = append(r.readers, w)
	r.mu.Unlock()
	select {
	case <-w.done:
		return true
	case <-ctx.Done():
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.readers = slices.DeleteFunc(r.readers, func(x *reader) bool { return x == w })
	return r.holdsLocked(needs)
}

// release ends the wait of the checks whose records are here; mu is held.
func (r *replica) release() {
	r.readers = slices.DeleteFunc(r.readers, func(w *reader) bool {
		ok := r.holdsLocked(w.needs)
		if ok {
			close(w.done)
		}
		return ok
	})
}
