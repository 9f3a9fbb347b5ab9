package node

import (
	"cmp"
	"slices"
	"time"

	"github.com/revokd/revokd/internal/view"
)

// Follower is a client replica that has a session with this node.
type Follower struct {
	SessionPeer
	Connected time.Duration // the age of the session
	// ViewAge is the age that the follower has last stated for its view of a majority, plus the time since. It is the
	// largest Duration if the follower has no view, or does not say.
	ViewAge time.Duration
}

// AgedStream is a [Stream] whose other end can state the age of its view.
type AgedStream interface {
	Stream
	// ViewAge returns the age in the last message, if there was one. Any goroutine may call it.
	ViewAge() (age time.Duration, ok bool)
}

// Followers lists the client replicas by name.
func (n *Node) Followers() []Follower {
	var list []Follower
	r := n.replica
	r.mu.Lock()
	now := n.cfg.Clock.Mono()
	for _, s := range r.sessions {
		if !s.peer.Client {
			continue
		}
		f := Follower{SessionPeer: s.peer, Connected: now - s.began, ViewAge: view.Oldest}
		if stream, ok := s.stream.(AgedStream); ok {
			if age, ok := stream.ViewAge(); ok {
				f.ViewAge = age + now - s.heard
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
