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
	need     int             // number of acceptors that must agree
	own      Config          // the value to propose, unless an acceptor has already accepted another
	value    Config          // the value of phase 2 (accept); zero during phase 1 (prepare)
	promises map[int]message // the answers of phase 1, by index in voters
	accepted uint64          // acceptors that have accepted value, as bits by index in voters
	retry    retry
}

func (l *proposer) index(name string, inc Incarnation) int {
	return slices.IndexFunc(l.voters, func(v Voter) bool { return v.is(name, inc) })
}

// drive starts, retries or abandons this node's Paxos ballot.
func (m *Machine) drive() {
	if m.proposer != nil {
		if m.proposer.retry.tries >= retryTries && m.now >= m.proposer.retry.at {
			m.giveUp()
			m.bootList = nil
			return
		}
		m.ask()
		return
	}

	if m.now < m.startAt {
		return
	}

	// Choose the value to propose, and the acceptors that decide on it.
	l := &proposer{promises: map[int]message{}}
	if m.cur.IsZero() && !m.known().IsZero() {
		m.rebootstrap()
		return
	}
	if m.cur.IsZero() {
		if !m.mayBootstrap() {
			return
		}
		l.voters = m.bootList
		if l.voters == nil {
			// Only the node with the lowest name proposes a first list, once it sees exactly the expected nodes.
			l.voters = m.bootSeen()
			if len(l.voters) != m.boot.Expect || m.boot.Expect == 0 || l.voters[0] != m.self {
				return
			}
		}
		l.need, l.own = len(l.voters), Config{}.successor(slices.Clone(l.voters))
	} else {
		l.own, _ = m.next()
		if l.own.IsZero() {
			// This node has no change of its own, but has accepted one whose proposer may have died: finish that one.
			if m.value.IsZero() || m.now < m.acceptedAt+finishAfter {
				return
			}
			l.own = m.value
		}
		l.voters, l.need = m.cur.Voters, m.cur.Majority()
	}

	// Start phase 1. The round is persisted, so that this node does not reuse the ballot after a restart.
	m.round = max(m.round, m.promised.round) + 1
	m.dirty = true
	l.ballot = ballot{m.round, m.self.Name, m.self.Incarnation}
	m.proposer = l
	m.ask()
}

// ask sends the prepare or accept request of the current phase to the acceptors that have not answered it.
func (m *Machine) ask() {
	l := m.proposer
	if !l.retry.due(m.now) {
		return
	}

	for i, v := range l.voters {
		_, promised := l.promises[i]
		switch {
		case l.value.IsZero() && !promised:
			msg := message{kind: kindPrepare, ballot: l.ballot}
			if m.cur.IsZero() {
				msg.value = l.own
			}
			m.send(v.Name, msg)
		case !l.value.IsZero() && l.accepted&(1<<i) == 0:
			m.send(v.Name, message{kind: kindAccept, ballot: l.ballot, value: l.value})
		}
	}
}

// giveUp abandons the ballot and delays the next one by exponential backoff with jitter, so that dueling proposers do
// not outbid each other forever.
func (m *Machine) giveUp() {
	m.proposer = nil
	pause := backoff(m.failures)
	m.failures++
	m.startAt = m.now + pause/2 + int64(m.random()%uint64(pause))
}

// random returns the next number of the generator splitmix64.
func (m *Machine) random() uint64 {
	m.rand += 0x9e3779b97f4a7c15
	z := m.rand
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// acceptor reports whether this node is a Paxos acceptor for the value.
func (m *Machine) acceptor(value Config) bool {
	if !m.cur.IsZero() {
		return m.cur.Contains(m.self.Name, m.self.Incarnation)
	}

	// The value is a first list. It must agree with this node's own Bootstrap event.
	if m.boot.Named && !slices.Equal(value.Voters, m.bootSeen()) {
		return false
	}
	return m.known().IsZero() && len(value.Voters) == m.boot.Expect && value.Contains(m.self.Name, m.self.Incarnation)
}

// onPrepare is the acceptor's side of Paxos phase 1.
func (m *Machine) onPrepare(from string, msg message) {
	if !m.acceptor(msg.value) {
		return
	}
	if msg.ballot.less(m.promised) {
		m.send(from, message{kind: kindNack, ballot: msg.ballot, other: m.promised})
		return
	}
	m.promised, m.dirty = msg.ballot, true
	m.send(from, message{kind: kindPromise, ballot: msg.ballot, other: m.accepted, value: m.value})
}

// onPromise is the proposer's side of Paxos phase 1. When enough acceptors have promised, it starts phase 2.
func (m *Machine) onPromise(from string, msg message) {
	l := m.proposer
	if l == nil || !l.value.IsZero() || msg.ballot != l.ballot {
		return
	}

	i := l.index(from, msg.inc)
	if i < 0 {
		return
	}
	l.promises[i] = msg
	if len(l.promises) < l.need {
		return
	}

	// A value that an acceptor has accepted may be decided already, so the one with the highest ballot takes precedence
	// over this node's own. First lists have a rule of their own, because each has different acceptors.
	var highest message
	for _, p := range l.promises {
		if highest.other.less(p.other) {
			highest = p
		}
	}
	switch {
	case highest.value.IsZero():
		l.value = l.own
	case !m.cur.IsZero():
		l.value = highest.value
	default:
		list, free := l.first()
		if !free {
			m.bootList = list
			m.giveUp()
			return
		}
		l.value = l.own
	}

	l.retry = retry{}
	m.ask()
}

// first reports whether this node may propose l.own as the cluster's first voter list, once all its nodes have
// promised. If one of them has accepted another list, that list may already be decided. A first list needs all its
// nodes, so it is undecided if one of them has promised without accepting it. If no promise proves that, first returns
// the other list, which must be proposed instead.
func (l *proposer) first() (list []Voter, free bool) {
	own := l.own.Hash()
	for i := range l.voters {
		p := l.promises[i]
		if p.value.IsZero() || p.value.Hash() == own {
			continue
		}

		refuted := false
		for j, v := range l.voters {
			q := l.promises[j].value
			if p.value.Contains(v.Name, v.Incarnation) && (q.IsZero() || q.Hash() != p.value.Hash()) {
				refuted = true
			}
		}
		if !refuted {
			return p.value.Voters, false
		}
	}
	return nil, true
}

// onAccept is the acceptor's side of Paxos phase 2. It accepts only a list that differs by one change.
func (m *Machine) onAccept(from string, msg message) {
	if _, err := m.cur.changeTo(msg.value); (err != nil && !m.taken(ruleOneChange)) || !m.acceptor(msg.value) {
		return
	}
	if msg.ballot.less(m.promised) {
		m.send(from, message{kind: kindNack, ballot: msg.ballot, other: m.promised})
		return
	}

	m.promised, m.accepted, m.value, m.dirty = msg.ballot, msg.ballot, msg.value, true
	m.acceptedAt = m.now + int64(m.random()%finishAfter)
	m.send(from, message{kind: kindAccepted, ballot: msg.ballot})
}

// onAccepted is the proposer's side of Paxos phase 2. When enough acceptors have accepted the value, it adopts it.
func (m *Machine) onAccepted(from string, msg message) {
	l := m.proposer
	if l == nil || l.value.IsZero() || msg.ballot != l.ballot {
		return
	}

	i := l.index(from, msg.inc)
	if i < 0 {
		return
	}
	l.accepted |= 1 << i
	if bits.OnesCount64(l.accepted) < l.need {
		return
	}

	kind, err := m.cur.changeTo(l.value)
	// A first list has no earlier records, and a change of incarnation leaves a majority holding every record, so the
	// next change may follow at once. After adding or removing a voter, the voters must first catch up: see settle.
	m.adopt(l.value, err == nil && kind != changeAdd && kind != changeRemove)
}

// onNack abandons a ballot that an acceptor has refused. The next one will have a higher round than that acceptor's.
func (m *Machine) onNack(msg message) {
	if m.proposer == nil || msg.ballot != m.proposer.ballot || !m.proposer.ballot.less(msg.other) {
		return
	}
	m.round, m.dirty = max(m.round, msg.other.round), true
	m.giveUp()
}

// bootSeen returns the candidates for the first voter list: this node and the nodes in the Bootstrap event, sorted by
// name. If one voter is expected, it returns only this node.
func (m *Machine) bootSeen() []Voter {
	seen := []Voter{m.self}
	if m.boot.Expect == 1 {
		return seen
	}

	for _, v := range m.boot.Seen {
		if v.Name != m.self.Name && checkName(v.Name) == nil {
			seen = append(seen, Voter{Name: v.Name, Incarnation: v.Incarnation})
		}
	}
	seen = Config{}.successor(seen).Voters
	return slices.CompactFunc(seen, func(a, b Voter) bool { return a.Name == b.Name })
}
