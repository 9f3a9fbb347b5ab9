package voters

import (
	"fmt"
	"math/bits"
	"slices"
)

// onCaughtUp records which of the current voters a node has caught up with. It ignores an event for another
// configuration, and nodes in e.With that are not current voters.
func (m *Machine) onCaughtUp(e CaughtUp) {
	if m.cur.IsZero() || e.Hash != m.hash || checkName(e.Name) != nil {
		return
	}

	var mask uint64
	for _, v := range e.With {
		i, ok := m.cur.find(v.Name)
		if ok && m.cur.Voters[i].Incarnation == v.Incarnation {
			mask |= 1 << i
		}
	}
	m.recordCatchUp(nodeID{e.Name, e.Incarnation}, mask)
}

// recordCatchUp records that node k has caught up with the voters in mask, in which bit i stands for m.cur.Voters[i].
// It then checks whether enough voters have caught up to allow the next change.
func (m *Machine) recordCatchUp(k nodeID, mask uint64) {
	old, known := m.caughtUpWith[k]
	if m.cur.IsZero() || (!known && len(m.caughtUpWith) >= maxCatchUpReports) {
		return
	}
	m.caughtUpWith[k] = old | mask
	m.settleIfCaughtUp()
}

// caughtUpCount returns the number of voters whose records the given node has caught up with, including the node itself
// if it is a voter. Silent voters, which may lack records themselves (see [Voter]), do not count.
func (m *Machine) caughtUpCount(name string, inc Incarnation) int {
	mask := m.caughtUpWith[nodeID{name, inc}]
	if i := m.cur.index(name, inc); i >= 0 {
		mask |= 1 << i
	}
	return bits.OnesCount64(mask & m.votingMask)
}

// settleIfCaughtUp marks the configuration as settled, which allows the next change, once a majority of its voters have
// each caught up with a majority. A majority then holds every record acknowledged under earlier configurations, so the
// next change can remove a voter without losing a record.
func (m *Machine) settleIfCaughtUp() {
	if m.settled || m.cur.IsZero() {
		return
	}

	n := 0
	for _, v := range m.cur.Voters {
		if !v.Silent && m.caughtUpCount(v.Name, v.Incarnation) >= m.cur.Majority() {
			n++
		}
	}
	if n < m.cur.Majority() {
		return
	}

	// Tell the other voters. A hello is enough, because every message carries the sender's settled flag.
	m.settled = true
	m.dirty = true
	for _, v := range m.cur.Voters {
		if v.Name != m.self.Name {
			m.send(v.Name, message{kind: kindHello})
		}
	}
}

// requestCatchUpReports asks other nodes which voters they have caught up with. It asks the nodes that are to be added
// and, while the configuration is not settled (see settleIfCaughtUp), the voters that are not known to have caught up
// with a majority.
func (m *Machine) requestCatchUpReports() {
	var ask []string
	if !m.settled {
		for i, v := range m.cur.Voters {
			if m.votingMask&(1<<i) != 0 && m.caughtUpCount(v.Name, v.Incarnation) < m.cur.Majority() {
				ask = append(ask, v.Name)
			}
		}
	}
	for _, p := range m.pendingChanges() {
		if p.Op == Add {
			ask = append(ask, p.Name)
		}
	}
	ask = slices.DeleteFunc(ask, func(n string) bool { return n == m.self.Name })

	if len(ask) == 0 || !m.catchUpRetry.due(m.now) {
		return
	}
	slices.Sort(ask)
	for _, name := range slices.Compact(ask) {
		m.send(name, message{kind: kindCatchUpQuery})
	}
}

// propose queues a proposal, or answers it at once with an error. A later Tick starts the Paxos round for it.
func (m *Machine) propose(p Propose) {
	switch {
	case checkName(p.Name) != nil:
		m.emitResult(p.ID, checkName(p.Name))
	case m.cur.IsZero() && m.unadoptedList().IsZero():
		m.emitResult(p.ID, ErrNoConfig)
	case len(m.proposals) >= maxProposals:
		m.emitResult(p.ID, fmt.Errorf("%w: %d", ErrBusy, maxProposals))
	default:
		m.proposals = append(m.proposals, p)
		m.catchUpRetry = retrySchedule{}

		// After a restore from a backup, this node adds the former voters back by itself. Cancel that for a voter that
		// the operator removes.
		if i := slices.Index(m.formerVoters, p.Name); i >= 0 && p.Op == Remove {
			m.formerVoters = slices.Delete(m.formerVoters, i, i+1)
			m.dirty = true
		}
	}
}

// pendingChanges returns the pending proposals, plus an Add for each former voter that is to be added back after a
// restore.
func (m *Machine) pendingChanges() []Propose {
	list := m.proposals
	for _, name := range m.formerVoters {
		if !slices.ContainsFunc(m.proposals, func(p Propose) bool { return p.Name == name }) {
			list = append(list[:len(list):len(list)], Propose{Op: Add, Name: name})
		}
	}
	return list
}

// expireProposals answers each proposal whose deadline has passed with a WaitError.
func (m *Machine) expireProposals() {
	m.proposals = slices.DeleteFunc(m.proposals, func(p Propose) bool {
		if m.now < p.Until {
			return false
		}
		_, why, _ := m.planChange(p)
		if why == "" {
			why = "a majority of the voters"
		}
		m.emitResult(p.ID, &WaitError{For: why})
		return true
	})
}

// answerProposals sends the Result of each pending proposal that has taken effect or has become impossible.
func (m *Machine) answerProposals() {
	if m.cur.IsZero() {
		return
	}
	m.proposals = slices.DeleteFunc(m.proposals, func(p Propose) bool {
		i, present := m.cur.find(p.Name)
		done := p.Op == Remove && !present || p.Op == Add && present &&
			(p.Incarnation == Incarnation{} || m.cur.Voters[i].Incarnation == p.Incarnation)
		if done {
			m.emitResult(p.ID, nil)
			return true
		}

		_, _, err := m.planChange(p)
		if err != nil {
			m.emitResult(p.ID, err)
		}
		return err != nil
	})
}

// planChange returns the configuration that a proposal leads to. If the proposal must wait, waits says for what. If it
// is impossible, planChange returns an error.
func (m *Machine) planChange(p Propose) (next Config, waits string, err error) {
	_, present := m.cur.find(p.Name)
	switch {
	case m.cur.IsZero():
		return Config{}, m.unadoptedWaitReason(), nil
	case p.Op == Remove && len(m.cur.Voters) == 1:
		return Config{}, "", ErrLast
	case p.Op == Add && present:
		return Config{}, "", ErrPresent
	case p.Op == Add && len(m.cur.Voters) == MaxVoters:
		return Config{}, "", fmt.Errorf("%w: %d voters", ErrFull, MaxVoters)
	case !m.settled:
		return Config{}, "a majority that has caught up with a majority since the last change", nil
	case p.Op == Remove:
		next := m.cur.without(p.Name)
		if next.countConfirmed(func(Voter) bool { return true }) < next.Majority() {
			return Config{}, "silent voters to vote again: those that would be left could make no quorum", nil
		}
		return next, "", nil
	case p.Op != Add:
		return Config{}, "", fmt.Errorf("%w: operation %d", ErrUnknown, p.Op)
	}

	// The proposal is an Add. If it names no incarnation, use the incarnation that the node was last seen with.
	inc := p.Incarnation
	if inc == (Incarnation{}) {
		var seen bool
		inc, seen = m.peers[p.Name]
		if !seen && p.Name != m.self.Name {
			return Config{}, "the node to be seen", nil
		}
		if p.Name == m.self.Name {
			inc = m.self.Incarnation
		}
	}

	// The new voter must first catch up with a majority of the voters. Every acknowledged record is on a majority, and
	// any two majorities overlap, so it then holds all of those records.
	if n := m.caughtUpCount(p.Name, inc); n < m.cur.Majority() {
		return Config{}, fmt.Sprintf("the node to catch up with %d voters, it has with %d", m.cur.Majority(), n), nil
	}
	return m.cur.with(Voter{Name: p.Name, Incarnation: inc}), "", nil
}

// nextConfig returns the configuration that this node would propose now (zero if none), and the reasons why other
// changes must wait. If this node is a voter with a new data directory, regaining its vote comes first. All other
// changes come from pendingChanges.
func (m *Machine) nextConfig() (Config, []string) {
	var waits []string

	// Without a list there is nothing to change. The first list is proposed by driveBallot.
	if m.awaitsUnadoptedList() {
		return Config{}, []string{m.unadoptedWaitReason()}
	}
	if m.cur.IsZero() && m.bootstrap.Expect > 0 {
		if n := len(m.bootstrapCandidates()); n < m.bootstrap.Expect ||
			n > m.bootstrap.Expect && m.unadoptedList().IsZero() {
			return Config{}, []string{
				fmt.Sprintf("first list: %d nodes are seen, %d are expected", n, m.bootstrap.Expect),
			}
		}
		return Config{}, []string{"first list: all of its nodes to accept it"}
	}

	// A voter with a new data directory may have lost records, so it regains its vote in two changes. The first lists
	// its new incarnation with Silent set. The second clears Silent, once the node has caught up.
	if i, ok := m.cur.find(m.self.Name); ok {
		switch v := m.cur.Voters[i]; {
		case (v.Silent || v.Incarnation != m.self.Incarnation) && !m.settled:
			waits = append(waits,
				"new incarnation: a majority that has caught up with a majority since the last change")
		case v.Incarnation != m.self.Incarnation:
			return m.cur.with(Voter{
				Name: v.Name, Incarnation: m.self.Incarnation, Silent: true,
			}), nil
		case v.Silent:
			// Any set of this many voters overlaps every majority, so together they hold every acknowledged record.
			need := len(m.cur.Voters) - m.cur.Majority() + 1
			n := m.caughtUpCount(v.Name, v.Incarnation)
			if n >= need {
				return m.cur.with(m.self), nil
			}
			waits = append(waits,
				fmt.Sprintf("new incarnation: to catch up with %d other voters, it has with %d", need, n))
		}
	}

	// Take the oldest proposal that need not wait.
	for _, p := range m.pendingChanges() {
		next, why, err := m.planChange(p)
		if why == "" && err == nil {
			return next, waits
		}
		waits = append(waits, p.Name+": "+why)
	}
	return Config{}, waits
}

// acceptLoss adopts a list without the named voters, bypassing Paxos: see [AcceptLoss].
func (m *Machine) acceptLoss(names []string) error {
	base := m.cur
	if base.IsZero() {
		base = m.unadoptedList()
	}
	if base.IsZero() {
		return ErrNoConfig
	}

	list := slices.Clone(base.Voters)
	for _, name := range names {
		if _, ok := base.find(name); !ok {
			return fmt.Errorf("%w: one of those accepted as lost", ErrUnknown)
		}
		list = slices.DeleteFunc(list, func(v Voter) bool { return v.Name == name })
	}

	// This node must be in the new list, with its current incarnation.
	if i := slices.IndexFunc(list, func(v Voter) bool { return v.Name == m.self.Name }); i >= 0 && m.cur.IsZero() {
		list[i] = m.self // replace the entry for this node's old data directory
	}
	switch {
	case len(list) == 0, len(list) == 1 && list[0].is(m.self.Name, m.self.Incarnation):
		list = []Voter{m.self} // this node votes at once, because no other voter is left to catch up with
	case !slices.ContainsFunc(list, func(v Voter) bool { return v.is(m.self.Name, m.self.Incarnation) }):
		return ErrNotVoter
	}

	// Configurations are ordered by Losses first. Incrementing it makes c newer than any list that the removed voters,
	// if they are in fact still running, may decide among themselves.
	c := base.successor(list)
	c.Losses++
	m.adopt(c, false)
	return nil
}
