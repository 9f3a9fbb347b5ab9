package voters

import (
	"math/bits"
	"slices"
)

// proposer is the state of a ballot that this node leads in single-decree Paxos. The acceptors are the voters of the
// adopted configuration, and they decide its successor. The first configuration must be accepted by all of its nodes.
type proposer struct {
	ballot   ballot
	voters   []Voter         // the acceptors
	quorum   int             // number of acceptors that must agree
	ownValue Config          // the value to propose, unless an acceptor has already accepted another
	value    Config          // the value of phase 2 (accept); zero during phase 1 (prepare)
	promises map[int]message // the answers of phase 1, by index in voters
	accepted uint64          // acceptors that have accepted value, as bits by index in voters
	retry    retrySchedule
}

func (p *proposer) index(name string, inc Incarnation) int {
	return slices.IndexFunc(p.voters, func(v Voter) bool { return v.is(name, inc) })
}

// driveBallot starts, retries or abandons this node's Paxos ballot.
func (m *Machine) driveBallot() {
	if m.proposer != nil {
		if m.proposer.retry.tries >= maxBallotTries && m.now >= m.proposer.retry.at {
			m.abandonBallot()
			m.competingFirstList = nil
			return
		}
		m.sendRequests()
		return
	}

	if m.now < m.nextBallotAt {
		return
	}

	// Choose the value to propose, and the acceptors that decide on it.
	p := &proposer{promises: map[int]message{}}
	if m.cur.IsZero() && !m.unadoptedList().IsZero() {
		m.rebootstrap()
		return
	}
	if m.cur.IsZero() {
		if !m.mayBootstrap() {
			return
		}
		p.voters = m.competingFirstList
		if p.voters == nil {
			// Only the node with the lowest name proposes a first list, once it sees exactly the expected nodes.
			p.voters = m.bootstrapCandidates()
			if len(p.voters) != m.bootstrap.Expect || m.bootstrap.Expect == 0 || p.voters[0] != m.self {
				return
			}
		}
		p.quorum = len(p.voters)
		p.ownValue = Config{}.successor(slices.Clone(p.voters))
	} else {
		p.ownValue, _ = m.nextConfig()
		if p.ownValue.IsZero() {
			// This node has nothing to propose. But if it has accepted a value that is still undecided after
			// takeoverDelay, the proposer may have died, so propose that value again.
			if m.value.IsZero() || m.now < m.acceptedAt+takeoverDelay {
				return
			}
			p.ownValue = m.value
		}
		p.voters = m.cur.Voters
		p.quorum = m.cur.Majority()
	}

	// Start phase 1. The round is persisted, so that this node does not reuse the ballot after a restart.
	m.round = max(m.round, m.promised.round) + 1
	m.dirty = true
	p.ballot = ballot{m.round, m.self.Name, m.self.Incarnation}
	m.proposer = p
	m.sendRequests()
}

// sendRequests sends the prepare or accept request of the current phase to the acceptors that have not answered it.
func (m *Machine) sendRequests() {
	p := m.proposer
	if !p.retry.due(m.now) {
		return
	}

	for i, v := range p.voters {
		_, promised := p.promises[i]
		switch {
		case p.value.IsZero() && !promised:
			msg := message{kind: kindPrepare, ballot: p.ballot}
			if m.cur.IsZero() {
				msg.value = p.ownValue
			}
			m.send(v.Name, msg)
		case !p.value.IsZero() && p.accepted&(1<<i) == 0:
			m.send(v.Name, message{kind: kindAccept, ballot: p.ballot, value: p.value})
		}
	}
}

// abandonBallot abandons the ballot and delays the next one by exponential backoff with jitter, so that dueling
// proposers do not outbid each other forever.
func (m *Machine) abandonBallot() {
	m.proposer = nil
	pause := backoff(m.failedBallots)
	m.failedBallots++
	m.nextBallotAt = m.now + pause/2 + int64(m.random()%uint64(pause))
}

// random returns the next number of the generator splitmix64.
func (m *Machine) random() uint64 {
	m.rand += 0x9e3779b97f4a7c15
	z := m.rand
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// isAcceptor reports whether this node is a Paxos acceptor for the value.
func (m *Machine) isAcceptor(value Config) bool {
	if !m.cur.IsZero() {
		return m.cur.Contains(m.self.Name, m.self.Incarnation)
	}

	// There are no voters yet, so value is proposed as the cluster's first list. Take part only if it agrees with this
	// node's own Bootstrap event.
	if m.bootstrap.Named && !slices.Equal(value.Voters, m.bootstrapCandidates()) {
		return false
	}
	return m.unadoptedList().IsZero() && len(value.Voters) == m.bootstrap.Expect &&
		value.Contains(m.self.Name, m.self.Incarnation)
}

// onPrepare is the acceptor's side of Paxos phase 1.
func (m *Machine) onPrepare(from string, msg message) {
	if !m.isAcceptor(msg.value) {
		return
	}
	if msg.ballot.less(m.promised) {
		m.send(from, message{kind: kindNack, ballot: msg.ballot, priorBallot: m.promised})
		return
	}
	m.promised = msg.ballot
	m.dirty = true
	m.send(from, message{kind: kindPromise, ballot: msg.ballot, priorBallot: m.accepted, value: m.value})
}

// onPromise is the proposer's side of Paxos phase 1. When enough acceptors have promised, it starts phase 2.
func (m *Machine) onPromise(from string, msg message) {
	p := m.proposer
	if p == nil || !p.value.IsZero() || msg.ballot != p.ballot {
		return
	}

	i := p.index(from, msg.inc)
	if i < 0 {
		return
	}
	p.promises[i] = msg
	if len(p.promises) < p.quorum {
		return
	}

	// Paxos requires proposing the accepted value with the highest ballot, if there is one, because it may be decided
	// already. That rule does not work for a cluster's first list, where each proposal has its own set of acceptors, so
	// checkFirstList decides instead.
	var highest message
	for _, promise := range p.promises {
		if highest.priorBallot.less(promise.priorBallot) {
			highest = promise
		}
	}
	switch {
	case highest.value.IsZero():
		p.value = p.ownValue
	case !m.cur.IsZero():
		p.value = highest.value
	default:
		list, free := p.checkFirstList()
		if !free {
			m.competingFirstList = list
			m.abandonBallot()
			return
		}
		p.value = p.ownValue
	}

	p.retry = retrySchedule{}
	m.sendRequests()
}

// checkFirstList reports in free whether this node may propose p.ownValue as the cluster's first voter list. It is
// called when all acceptors have promised.
//
// If an acceptor has accepted a competing list, that list may be decided already. Deciding a first list takes all of
// its nodes, so the promises rule this out if one of those nodes has not accepted it. Otherwise checkFirstList returns
// the competing list, which must be proposed instead.
func (p *proposer) checkFirstList() (list []Voter, free bool) {
	own := p.ownValue.Hash()
	for i := range p.voters {
		promise := p.promises[i]
		if promise.value.IsZero() || promise.value.Hash() == own {
			continue
		}

		refuted := false
		for j, v := range p.voters {
			q := p.promises[j].value
			if promise.value.Contains(v.Name, v.Incarnation) && (q.IsZero() || q.Hash() != promise.value.Hash()) {
				refuted = true
			}
		}
		if !refuted {
			return promise.value.Voters, false
		}
	}
	return nil, true
}

// onAccept is the acceptor's side of Paxos phase 2. It accepts only a list that differs by one change.
func (m *Machine) onAccept(from string, msg message) {
	if _, err := m.cur.classifyChange(msg.value); err != nil || !m.isAcceptor(msg.value) {
		return
	}
	if msg.ballot.less(m.promised) {
		m.send(from, message{kind: kindNack, ballot: msg.ballot, priorBallot: m.promised})
		return
	}

	m.promised = msg.ballot
	m.accepted = msg.ballot
	m.value = msg.value
	m.dirty = true
	m.acceptedAt = m.now + int64(m.random()%takeoverDelay)
	m.send(from, message{kind: kindAccepted, ballot: msg.ballot})
}

// onAccepted is the proposer's side of Paxos phase 2. When enough acceptors have accepted the value, it adopts it.
func (m *Machine) onAccepted(from string, msg message) {
	p := m.proposer
	if p == nil || p.value.IsZero() || msg.ballot != p.ballot {
		return
	}

	i := p.index(from, msg.inc)
	if i < 0 {
		return
	}
	p.accepted |= 1 << i
	if bits.OnesCount64(p.accepted) < p.quorum {
		return
	}

	kind, err := m.cur.classifyChange(p.value)
	// After a voter is added or removed, a record may be on fewer than a majority, so the list is not settled until the
	// voters have caught up. The other kinds of change have no such effect, and are settled at once.
	m.adopt(p.value, err == nil && kind != changeAdd && kind != changeRemove)
}

// onNack abandons this node's ballot, because an acceptor has promised a higher one. It raises m.round, so that this
// node's next ballot exceeds that promise.
func (m *Machine) onNack(msg message) {
	if m.proposer == nil || msg.ballot != m.proposer.ballot || !m.proposer.ballot.less(msg.priorBallot) {
		return
	}
	m.round = max(m.round, msg.priorBallot.round)
	m.dirty = true
	m.abandonBallot()
}

// bootstrapCandidates returns the candidates for the first voter list: this node and the nodes in the Bootstrap event,
// sorted by name. If one voter is expected, it returns only this node.
func (m *Machine) bootstrapCandidates() []Voter {
	seen := []Voter{m.self}
	if m.bootstrap.Expect == 1 {
		return seen
	}

	for _, v := range m.bootstrap.Seen {
		if v.Name != m.self.Name && checkName(v.Name) == nil {
			seen = append(seen, Voter{Name: v.Name, Incarnation: v.Incarnation})
		}
	}
	seen = Config{}.successor(seen).Voters
	return slices.CompactFunc(seen, func(a, b Voter) bool { return a.Name == b.Name })
}
