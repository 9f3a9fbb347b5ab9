package cluster

import (
	"errors"
	"net/netip"
	"slices"
	"sync"

	"github.com/hashicorp/memberlist"
)

// Two clusters may have the same keys, for example to restore each other's backups. They meet as soon as a node of one
// gets an address that the other still dials, and a merge cannot be undone. So each node announces its kin, the data
// directories of its voters, and admits no node of other kin.
//
// A node adopts other kin only from the answer to a state exchange that it has dialed, and only if
//
//   - an operator has just named that address with [Members.Join];
//   - the address is a seed, and this node is unattached;
//   - the address is a seed, and the other node has asked for this one's kin, because its own seeds lead here;
//   - a node with no voter but itself has taken the place of a member, as after a change of disks; or
//   - several nodes have, as after a restore. One of several voters may be another cluster's node with the same name.
//
// It then announces the adopted kin with its own, so that the others admit it too.

// Kin is a set of data directories, each as the first bytes of its incarnation. The empty Kin is that of a node
// without voters. Every node admits such a node, which must itself decide whom to admit.
type Kin string

const (
	kinIDSize  = 4
	maxOwnKin  = 16 // successive lists of voters differ by one, so that a part of each is enough
	maxAdopted = 4
)

var errOtherVoters = errors.New("it follows other voters. If the two clusters are meant to merge, " +
	"run revokd join with that address on this node")

var errOwnAddress = errors.New("its address is now that of this node")

// KinOf returns the kin of the voters with these incarnations.
func KinOf(incarnations ...[16]byte) (k Kin) {
	for _, id := range incarnations[:min(len(incarnations), maxOwnKin)] {
		k += Kin(id[:kinIDSize])
	}
	return k
}

func (k Kin) overlaps(other Kin) bool {
	for a := k; len(a) >= kinIDSize; a = a[kinIDSize:] {
		for b := other; len(b) >= kinIDSize; b = b[kinIDSize:] {
			if a[:kinIDSize] == b[:kinIDSize] {
				return true
			}
		}
	}
	return false
}

// ids returns the directories by which other nodes recognize the node: its kin, followed by its own.
func (m *Meta) ids() Kin { return m.Kin + KinOf(m.Incarnation) }

// undecided reports whether the node has no voters yet, so that every cluster admits it.
func (m *Meta) undecided() bool { return m.Unattached && m.Kin == "" }

// adoption holds what decides on the adoption of other kin, and the result.
type adoption struct {
	mu         sync.Mutex       // guards the fields below
	given      Meta             // the last result of Config.Meta
	seeds      []netip.AddrPort // of the current join round
	invited    []netip.AddrPort // those of the seeds that come from the last Members.Join
	remembered []peer
	answered   []netip.AddrPort // those of invited that have answered. Later they may belong to another cluster
	adopted    Kin              // the latest first
	asks       Kin              // for Meta.asks
	senior     stranger         // see Members.Strangers
	junior     stranger
}

// meta returns the given metadata with the adopted kin. The caller holds mu.
func (a *adoption) meta() Meta {
	meta := a.given
	meta.Kin += a.adopted
	meta.asks = a.asks
	return meta
}

// setGiven stores the result of Config.Meta, and returns the metadata to announce.
func (a *adoption) setGiven(meta Meta) Meta {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.given = meta
	return a.meta()
}

// reinvite ends the last invitation, so that the addresses of the next [Members.Join] count once each.
func (a *adoption) reinvite() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.invited, a.answered = nil, nil
}

// setTargets stores the addresses of a join round.
func (a *adoption) setTargets(seeds, invited []netip.AddrPort, remembered []peer) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.seeds, a.invited, a.remembered = seeds, invited, remembered
}

// considerAnswer decides whether to adopt the kin of the live nodes in the answer to a state exchange.
func (m *Members) considerAnswer(from netip.AddrPort, states []nodeState) {
	a := &m.table.adoption
	a.mu.Lock()
	defer a.mu.Unlock()

	seed := slices.Contains(a.seeds, from)
	invited := slices.Contains(a.invited, from) && !slices.Contains(a.answered, from)
	if invited {
		a.answered = append(a.answered, from)
	}

	// The last stranger is the one that is reported, and an operator looks for the seed's address.
	if i := slices.IndexFunc(states, func(s nodeState) bool {
		addr, _ := addrPort(s.Addr, s.Port)
		return addr == from
	}); i >= 0 {
		states = slices.Concat(states[:i], states[i+1:], states[i:i+1])
	}

	successors := 0
	for _, s := range states {
		meta, err := decodeMeta(s.Meta)
		own := a.meta()
		ids := own.ids()
		if err != nil || s.State != stateAlive || meta.ids().overlaps(ids) {
			continue
		}

		id := meta.ids()[:kinIDSize]
		addr, _ := addrPort(s.Addr, s.Port)
		alone := meta.undecided() || meta.Kin == KinOf(meta.Incarnation) // it has adopted no cluster either
		replaced := false
		if own.Kin != "" && m.succeedsMember(peer{s.Name, addr}) {
			successors++
			replaced = alone || successors > 1
		}
		foreign := seed && meta.Kin != ""
		switch {
		case invited && own.Kin != "", replaced, foreign && (own.Unattached || meta.asks.overlaps(ids)):
			a.adopted = id + a.adopted[:min(len(a.adopted), (maxAdopted-1)*kinIDSize)]
		case foreign:
			a.asks = id
			a.recordCalled(stranger{addr, m.table.clock.Mono()}, meta.Kin)
		default:
			continue
		}
		m.UpdateMeta()
	}
}

// succeedsMember reports whether p has taken the place of a member: it has the name that is remembered at its address,
// or it is at a seed and has the name of a member that is not alive elsewhere. The caller holds adoption.mu.
func (m *Members) succeedsMember(p peer) bool {
	a := &m.table.adoption
	if slices.Contains(a.remembered, p) {
		return true
	}
	if !slices.Contains(a.seeds, p.addr) {
		return false
	}

	for _, member := range m.table.list() {
		if member.Name == p.name && !member.Meta.undecided() {
			return member.Status != Alive || member.Addr == p.addr
		}
	}
	return m.cfg.IsVoter != nil && m.cfg.IsVoter(p.name) // it has left before this node's start
}

// ownMeta returns the metadata of this node, with what it has adopted since its last announcement.
func (t *memberTable) ownMeta() Meta {
	t.adoption.mu.Lock()
	defer t.adoption.mu.Unlock()
	return t.adoption.meta()
}

// admitsKin reports whether a node of this kin belongs to this node's cluster.
func (t *memberTable) admitsKin(k Kin) bool {
	own := t.ownMeta()
	if k == "" || k.overlaps(own.ids()) {
		return true
	}

	// The voters may have changed, or have been chosen, before this node hears of it.
	return slices.ContainsFunc(t.list(), func(p Member) bool {
		return p.Status == Alive && (k.overlaps(p.Meta.Kin) || k.overlaps(p.Meta.ids()) && t.follows(p))
	})
}

// follows reports whether this node has no voters yet, and will take those that p chooses. Any node without voters can
// become a member, so only the seeds count, if there are any.
func (t *memberTable) follows(p Member) bool {
	a := &t.adoption
	a.mu.Lock()
	defer a.mu.Unlock()
	own := a.meta()
	return own.undecided() && (t.seedless || slices.Contains(a.seeds, p.Addr))
}

// expel ends the membership of a node that was admitted without voters, and has since chosen those of another cluster.
// Its new announcements are refused, and it answers pings, so memberlist would keep its old entry alive for ever.
func (t *memberTable) expel(n *memberlist.Node) {
	meta, _ := decodeMeta(n.Meta)
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.members[n.Name]
	if e == nil || n.Name == t.self || e.Meta.Kin != "" || e.Meta.Incarnation != meta.Incarnation {
		return
	}

	if e.Status != Left {
		e.Status = Left
		e.Since = t.clock.Now()
		t.signalChange()
	}
	// The message is older than the refused announcement, so the node's own cluster ignores it.
	t.declareLeft(n.Name, max(e.aliveIncarnation, 1)-1)
}

// neverBelonged reports whether a member has no voters and is no voter of this node's cluster. It may have been about
// to announce another cluster, so it is not missed if it dies.
func (t *memberTable) neverBelonged(p Member) bool {
	return p.Meta.undecided() && t.localMeta.Load().Kin != "" && t.isVoter != nil && !t.isVoter(p.Name)
}

// Kin returns the kin that this node announces.
func (m *Members) Kin() Kin { return m.table.ownMeta().Kin }

// Admits reports whether a node that announces k belongs to this node's cluster.
func (m *Members) Admits(k Kin) bool { return m.table.admitsKin(k) }
