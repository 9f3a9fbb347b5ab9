package node

import (
	"cmp"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/shared/view"
)

// Follower is a client replica that has a session with this node, or a library that holds its lease or asks for one.
// Of a library, only the name, the address and the credential are known.
type Follower struct {
	SessionPeer
	Library bool
	Leased  bool // it holds a lease of this node
	// Limit says why its lease is short or missing. It is the word of a [replication.Limit], or "unasked".
	Limit     string
	Connected time.Duration // the age of the session
	// ViewAge is the staleness, relative to a quorum, that the follower last reported, plus the time since that report.
	// It is the largest Duration if the follower has never synced or does not report it.
	ViewAge time.Duration
}

// AgedStream is a [Stream] whose other end reports its staleness.
type AgedStream interface {
	Stream
	// ViewAge returns the staleness in the peer's last message, if there was one. Any goroutine may call it.
	ViewAge() (age time.Duration, ok bool)
}

// Followers lists the followers by name.
func (n *Node) Followers() []Follower {
	var list []Follower
	r, canGrant := n.replicator, n.Leased()
	r.mu.Lock()
	asking := make(map[replication.PeerID]replication.Holder)
	for _, h := range listOfCoreLocked(r, (*replication.Replica).Followers) {
		if h.Peer != 0 {
			asking[h.Peer] = h
			continue
		}
		list = append(list, Follower{
			SessionPeer: SessionPeer{Name: h.Name, Address: h.Address, Credential: h.Credential},
			Library:     true, Leased: h.Left > 0, Limit: h.Term.Limit.String(), ViewAge: view.Oldest,
		})
	}

	now := n.cfg.Clock.Mono()
	for _, s := range r.sessions {
		if !s.peer.Client {
			continue
		}
		f := Follower{SessionPeer: s.peer, Connected: now - s.began, ViewAge: view.Oldest}
		if h, ok := asking[s.id]; ok {
			f.Leased, f.Limit = h.Left > 0, h.Term.Limit.String()
		} else if canGrant { // otherwise it may be asking in vain
			f.Limit = "unasked"
		}
		if stream, ok := s.stream.(AgedStream); ok {
			if age, ok := stream.ViewAge(); ok {
				f.ViewAge = age + now - s.lastHeard
			}
		}
		list = append(list, f)
	}
	r.mu.Unlock()

	slices.SortFunc(list, func(a, b Follower) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Address, b.Address))
	})
	return list
}

// SlowHolders lists the nodes, client replicas and libraries that have delayed a write, if they hold a lease of this
// node or did so in the last ten minutes.
func (n *Node) SlowHolders() []replication.Holder {
	r := n.replicator
	r.mu.Lock()
	defer r.mu.Unlock()
	isPrompt := func(h replication.Holder) bool { return h.Delays.Count == 0 }
	return slices.DeleteFunc(listOfCoreLocked(r, (*replication.Replica).Holders), isPrompt)
}

// Lapses lists the credentials whose leases are short because one has run out.
func (n *Node) Lapses() []replication.Lapse {
	r := n.replicator
	r.mu.Lock()
	defer r.mu.Unlock()
	return listOfCoreLocked(r, (*replication.Replica).Lapses)
}

// listOfCoreLocked returns what list returns, or nothing while the state machine does not run.
func listOfCoreLocked[T any](r *replicator, list func(*replication.Replica) []T) []T {
	if r.core == nil {
		return nil
	}
	return list(r.core)
}

// Leased reports whether the node holds a lease, or needs none. Otherwise each of its checks makes a quorum read.
func (n *Node) Leased() bool {
	f := n.freshness.Load()
	return n.caughtUp.Load() && (f == nil || f.Leased(n.elapsedClock))
}
