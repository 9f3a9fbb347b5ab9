package node

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
)

// KeyChange is a change of the fingerprint keys. Exactly one of its first four fields is set.
type KeyChange struct {
	Add  revocation.Key   // also look up records under this key
	Use  revocation.KeyID // make new records under this key
	Drop revocation.KeyID // remove this key; it must not be in use, and its records that have an end must have expired
	New  bool             // like Add, with a key that the node makes

	// EndRules lets Drop end the rules without an end that are stored under the key, such as bans.
	EndRules bool
}

// ChangeKeys changes the fingerprint keys and returns when all voters have the change. limit is the timeout; 0 means
// ten seconds.
//
// This node must be a voter and connected to all voters. All connected nodes must have the keys that are in force here.
// To remove a key, all members must be connected, and only [revocation.Endless] records may be left under it. Under
// these conditions at most one of two conflicting changes succeeds. Errors match [ErrKeys], [ErrNotReady] or
// [revocation.ErrInvalid].
func (n *Node) ChangeKeys(ctx context.Context, c KeyChange, limit time.Duration) error {
	if !n.caughtUp.Load() {
		return ErrNotReady
	}
	if limit == 0 {
		limit = defaultRingTimeout
	}
	if c.New {
		rand.Read(c.Add[:])
	}

	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	next, err := n.changeRing(ctx, c)
	if err != nil {
		return err
	}

	// The ring is in force here. Wait until the other voters have it too.
	for {
		changed := n.ring.nextChange()
		lagging := n.votersWithoutRing(next)
		switch {
		case n.table.Ring() != next:
			return &KeysError{"another change was faster"}
		case len(lagging) == 0:
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return &KeysError{"the change is in force on this node, but not yet on " + strings.Join(lagging, ", ")}
		}
	}
}

// changeRing applies a change on this node as soon as the other nodes have reported the current ring, and returns the
// new ring.
func (n *Node) changeRing(ctx context.Context, c KeyChange) (revocation.Ring, error) {
	for {
		changed := n.ring.nextChange()
		next, lagging, err := n.tryChangeRing(c)
		if err != nil || len(lagging) == 0 {
			return next, err
		}
		select { // a peer may have the keys and not have reported that yet
		case <-changed:
		case <-ctx.Done():
			return next, &KeysError{"not connected to this node, or without its keys: " + strings.Join(lagging, ", ")}
		}
	}
}

// tryChangeRing applies a change on this node, or returns the nodes that must first report the current ring.
func (n *Node) tryChangeRing(c KeyChange) (next revocation.Ring, lagging []string, err error) {
	state := &n.ring
	state.changeMu.Lock()
	defer state.changeMu.Unlock()

	base := n.table.Ring()
	switch {
	case state.lastAttempted != base:
		return next, nil, &KeysError{"an earlier change is not on the disk of this node yet"}
	case c.Add != revocation.Key{}:
		next, err = base.Add(c.Add)
	case c.Use != 0:
		next, err = base.Use(c.Use)
	default:
		next, err = base.Drop(c.Drop)
	}
	if err != nil {
		return next, nil, err
	}

	lagging, err = n.checkRingChange(base, c.Drop != 0)
	if err != nil || len(lagging) > 0 {
		return next, lagging, err
	}
	if c.Drop != 0 && !c.EndRules && n.table.UsesKey(base.Keys()[1].Number, n.Now()) {
		return next, nil, ErrEndsRules
	}

	if err := n.adoptRingLocked(next); err != nil {
		n.log.Warn("the fingerprint keys were not changed", "error", err)
		return next, nil, &KeysError{"this node could not make the change: see its log"}
	}
	return next, nil, nil
}

// otherVoters returns the names of the voters other than this node. ok reports whether this node is a voter.
func (n *Node) otherVoters() (others []string, ok bool) {
	r := n.replicator
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range r.voters.Names {
		if name != n.cfg.Name {
			others = append(others, name)
		}
	}
	return others, r.isVoter
}

// votersWithoutRing returns the other voters that have not reported having this ring.
func (n *Node) votersWithoutRing(ring revocation.Ring) (names []string) {
	announced := n.replicator.peerRings()
	others, _ := n.otherVoters()
	for _, name := range others {
		if keys := announced[name]; keys == nil || keys.Ring != ring {
			names = append(names, name)
		}
	}
	return names
}

// checkRingChange returns the nodes that must report the ring base before the keys can change. The error says why the
// keys must not change now. drop is set if the change removes a key.
func (n *Node) checkRingChange(base revocation.Ring, drop bool) (lagging []string, err error) {
	others, votes := n.otherVoters()
	if !votes {
		return nil, &KeysError{"this node is not a voter: ask one"}
	}

	// Every voter and every connected node must have the ring. To remove a key, every member must.
	announced := n.replicator.peerRings()
	needed := slices.Clone(others)
	for name := range announced {
		needed = append(needed, name)
	}
	if drop && n.members != nil && n.members.gossip != nil {
		for _, m := range n.members.gossip.Members() {
			if m.Name != n.cfg.Name && m.Status != cluster.Left {
				needed = append(needed, m.Name)
			}
		}
	}

	slices.Sort(needed)
	liveUntil := map[string]uint32{n.cfg.Name: view.KeysOf(n.table).LiveUntil}
	for _, name := range slices.Compact(needed) {
		if keys := announced[name]; keys == nil || keys.Ring != base {
			lagging = append(lagging, name)
		} else {
			liveUntil[name] = keys.LiveUntil
		}
	}

	// A key can be removed only when no node has live records under it.
	if drop {
		// Clocks differ, so a record that has just expired here may still be live elsewhere.
		now := n.Now()/1000 - int64(n.cfg.Slack/time.Second)
		for name, until := range liveUntil {
			if until != 0 && int64(until) >= now {
				remaining := time.Duration(int64(until)-now+1) * time.Second
				return nil, &KeysError{fmt.Sprintf("%s may have live records under it for %s", name, remaining)}
			}
		}
	}
	return lagging, nil
}

// KeyStatus describes a fingerprint key of a node.
type KeyStatus struct {
	revocation.RingKey
	// Records is the number of live records under the key at the last count: see [Node.Recount].
	Records int
	// Endless is how many of them are logouts without an end.
	Endless int
	// LiveUntil is the time until which there may be live records under the key, including the slack, and not
	// counting those without an end. It is zero if there have been none.
	LiveUntil time.Time
}

// Keys returns the fingerprint keys in force on this node, beginning with the primary one.
func (n *Node) Keys() []KeyStatus {
	var list []KeyStatus
	census := n.census.last.Load()
	for _, k := range n.table.Ring().Keys() {
		s := KeyStatus{RingKey: k}
		if until := n.table.LiveUntil(k.Number); until != 0 {
			s.LiveUntil = time.Unix(int64(until), 0)
		}
		if census != nil {
			sameKey := func(c revocation.KeyCount) bool { return c.Number == k.Number }
			if i := slices.IndexFunc(census.Keys, sameKey); i >= 0 {
				s.Records, s.Endless = census.Keys[i].Records, census.Keys[i].Endless
			}
		}
		list = append(list, s)
	}
	return list
}
