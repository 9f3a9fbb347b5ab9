package node

import (
	"cmp"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/shared/view"
)

// Follower is a client replica that has a session with this node, or a library that holds its lease. Of a library, only
// the address and the credential are known.
type Follower struct {
	SessionPeer
	Library   bool
	Leased    bool          // it holds a lease of this node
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
	r := n.replicator
	r.mu.Lock()
	leased := make(map[replication.PeerID]bool)
	for _, h := range r.holdersLocked() {
		if h.Left > 0 && h.Peer == 0 {
			peer := SessionPeer{Name: h.Name, Address: h.Address, Credential: h.Credential}
			list = append(list, Follower{SessionPeer: peer, Library: true, Leased: true, ViewAge: view.Oldest})
		} else if h.Left > 0 {
			leased[h.Peer] = true
		}
	}

	now := n.cfg.Clock.Mono()
	for _, s := range r.sessions {
		if !s.peer.Client {
			continue
		}
		f := Follower{SessionPeer: s.peer, Leased: leased[s.id], Connected: now - s.began, ViewAge: view.Oldest}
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

// SlowHolder is a node, client replica or library that has delayed a write. It may be gone.
type SlowHolder struct {
	replication.Holder
	Address, Credential string // empty for a node, and for a client whose session has ended
}

// SlowHolders lists those that hold a lease of this node, or did so in the last ten minutes.
func (n *Node) SlowHolders() (list []SlowHolder) {
	r := n.replicator
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, h := range r.holdersLocked() {
		if h.Delays.Count == 0 {
			continue
		}
		slow := SlowHolder{h, h.Address, h.Credential}
		if s := r.sessions[h.Peer]; s != nil && s.peer.Client {
			slow.Address, slow.Credential = s.peer.Address, s.peer.Credential
		}
		list = append(list, slow)
	}
	return list
}

func (r *replicator) holdersLocked() []replication.Holder {
	if r.core == nil {
		return nil
	}
	return r.core.Holders()
}

// Leased reports whether the node holds a lease, or needs none. Otherwise each of its checks makes a quorum read.
func (n *Node) Leased() bool {
	f := n.freshness.Load()
	return n.caughtUp.Load() && (f == nil || f.Leased(n.elapsedClock))
}
