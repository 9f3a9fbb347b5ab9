package node

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/revocation"
)

// KeyChange is a change of the fingerprint keys. Exactly one field is set.
type KeyChange struct {
	Add  revocation.Key   // also look up records under this key
	Use  revocation.KeyID // make new records under this key
	Drop revocation.KeyID // remove this key; it must not be in use, and all its records must have expired
	New  bool             // like Add, with a key that the node makes
}

// ChangeKeys changes the fingerprint keys and returns when all voters have the change. limit is the timeout; 0 means
// ten seconds.
//
// This node must be a voter and connected to all voters. All connected nodes must have the keys that are in force here.
// To remove a key, all members must be connected, and none may have live records under it. Under these conditions at
// most one of two conflicting changes succeeds. Errors match [ErrKeys], [ErrNotReady] or [revocation.ErrInvalid].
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
	// The ring is in force here. The other voters must follow.
	for {
		moved := n.ring.waits()
		waits := n.withoutRing(next)
		switch {
		case n.table.Ring() != next:
			return &KeysError{"another change was faster"}
		case len(waits) == 0:
			return nil
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return &KeysError{"the change is in force on this node, but not yet on " + strings.Join(waits, ", ")}
		}
	}
}

func (n *Node) changeRing(ctx context.Context, c KeyChange) (revocation.Ring, error) {
	for {
		moved := n.ring.waits()
		next, waits, err := n.tryRing(c)
		if err != nil || len(waits) == 0 {
			return next, err
		}
		select { // a peer may have the keys and not have reported that yet
		case <-moved:
		case <-ctx.Done():
			return next, &KeysError{"not connected to this node, or without its keys: " + strings.Join(waits, ", ")}
		}
	}
}

// tryRing applies a change on this node, or returns the nodes that must first report the current ring.
func (n *Node) tryRing(c KeyChange) (next revocation.Ring, waits []string, err error) {
	k := &n.ring
	k.changing.Lock()
	defer k.changing.Unlock()
	base := n.table.Ring()
	switch {
	case k.attempt != base:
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
	waits, err = n.ringWaits(base, c.Drop != 0)
	if err != nil || len(waits) > 0 {
		return next, waits, err
	}
	if err := n.adoptLocked(next); err != nil {
		n.log.Warn("the fingerprint keys were not changed", "error", err)
		return next, nil, &KeysError{"this node could not make the change: see its log"}
	}
	return next, nil, nil
}

// voterNames returns the other voters. ok reports whether this node is a voter.
func (n *Node) voterNames() (others []string, ok bool) {
	r := n.replicator
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range r.voters.Names {
		if name != n.cfg.Name {
			others = append(others, name)
		}
	}
	return others, r.votes
}

// withoutRing returns the other voters that have not reported having this ring.
func (n *Node) withoutRing(ring revocation.Ring) (names []string) {
	announced := n.replicator.peerRings()
	others, _ := n.voterNames()
	for _, name := range others {
		if t := announced[name]; t == nil || t.Ring != ring {
			names = append(names, name)
		}
	}
	return names
}

// ringWaits returns the nodes that must report their ring before the keys can change. The error says why the keys must
// not change now.
func (n *Node) ringWaits(base revocation.Ring, drop bool) (waits []string, err error) {
	others, votes := n.voterNames()
	if !votes {
		return nil, &KeysError{"this node is not a voter: ask one"}
	}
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
	live := map[string]uint32{n.cfg.Name: view.KeysOf(n.table).LiveUntil}
	for _, name := range slices.Compact(needed) {
		if t := announced[name]; t == nil || t.Ring != base {
			waits = append(waits, name)
		} else {
			live[name] = t.LiveUntil
		}
	}
	if drop {
		// Clocks differ, so a record that has just expired here may still be live elsewhere.
		now := n.Now()/1000 - int64(n.cfg.Slack/time.Second)
		for name, until := range live {
			if until != 0 && int64(until) >= now {
				return nil, &KeysError{fmt.Sprintf("%s may have live records under it for %s", name, time.Duration(int64(until)-now+1)*time.Second)}
			}
		}
	}
	return waits, nil
}

// KeyStatus describes a fingerprint key of a node.
type KeyStatus struct {
	revocation.RingKey
	// Records is the number of live records under the key at the last count: see [Node.Recount].
	Records int
	// LiveUntil is the time until which there may be live records under the key, including the slack. Zero: there have
	// been none.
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
			if i := slices.IndexFunc(census.Keys, func(c revocation.KeyCount) bool { return c.Number == k.Number }); i >= 0 {
				s.Records = census.Keys[i].Records
			}
		}
		list = append(list, s)
	}
	return list
}

// Ring returns the fingerprint keys in force, which client replicas need for their lookups. For revokd's own packages
// only.
func (n *Node) Ring() revocation.Ring { return n.table.Ring() }
