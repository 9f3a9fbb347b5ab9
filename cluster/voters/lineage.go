package voters

import (
	"fmt"
	"slices"
)

// This file handles voter lists that may belong to another cluster. Such a list can come from a backup, or from a node
// that was down while all others lost their data and formed a new cluster. Config.Number orders only the lists of one
// cluster, so a higher number proves nothing if the list shares no voter with this node's. Such a list is adopted only
// while a majority of its own voters report that they use it. Otherwise a single outdated node could replace the list
// of a working cluster.

const (
	reportTTL     = 5000 // how long a peerReport is valid, in ms
	pollInterval  = 1000 // how often pollVoters asks the voters which list they use, in ms
	pollTimeout   = 3000 // how long to poll before concluding that this node's list has lost its majority, in ms
	reorderWindow = 2000 // how long after a peer's message an older message of that peer may still arrive, in ms
)

// peerReport records which voter list a peer had adopted when it sent its last message.
type peerReport struct {
	inc            Incarnation // the sender's incarnation
	hash           uint64      // Config.Hash of the list
	losses         uint32      // Config.Losses of the list
	number         uint64      // Config.Number of the list
	hasOtherVoters bool        // the list names some node other than the local one
	at             int64       // when the message arrived
	voters         []Voter     // those of the list
}

// recordReport records which voter list the sender of msg has adopted. It ignores a message that seems to be out of
// order.
func (m *Machine) recordReport(from string, msg message, hash uint64) {
	last, known := m.reports[from]
	older := msg.cur.Compare(Config{Losses: last.losses, Number: last.number}) < 0
	if !known && len(m.reports) >= maxPeers || known && last.inc == msg.inc && older && m.now < last.at+reorderWindow {
		return
	}

	other := slices.ContainsFunc(msg.cur.Voters, func(v Voter) bool { return v.Name != m.self.Name })
	m.reports[from] = peerReport{msg.inc, hash, msg.cur.Losses, msg.cur.Number, other, m.now, msg.cur.Voters}
	if m.pollUnanswered && m.adoptedByMajority(m.cur) {
		m.pollUnanswered = false
	}
}

// countAdopters returns how many voters of c have recently reported that they have adopted the list with this hash.
func (m *Machine) countAdopters(c Config, hash uint64) int {
	n := 0
	for _, v := range c.Voters {
		if v.is(m.self.Name, m.self.Incarnation) {
			if m.hash == hash {
				n++
			}
			continue
		}
		if s := m.reports[v.Name]; s.inc == v.Incarnation && s.hash == hash && m.now-s.at <= reportTTL {
			n++
		}
	}
	return n
}

// adoptedByMajority reports whether a majority of the voters of c have recently reported that they have adopted c.
func (m *Machine) adoptedByMajority(c Config) bool {
	return !c.IsZero() && m.countAdopters(c, c.Hash()) >= c.Majority()
}

// unadoptedList returns the newest voter list that this node knows of but does not use, or the zero Config. The list
// was either reported by a peer, or found in this node's data directory after a restore.
func (m *Machine) unadoptedList() Config {
	if m.reportedList.Compare(m.restoredList) > 0 {
		return m.reportedList
	}
	return m.restoredList
}

// awaitsUnadoptedList reports whether this node has no voter list, and must wait for the voters of unadoptedList
// because it is not allowed to bootstrap a new one.
func (m *Machine) awaitsUnadoptedList() bool {
	return m.cur.IsZero() && !m.unadoptedList().IsZero() && (m.bootstrap.Expect == 0 || !m.mayBootstrap())
}

// unadoptedWaitReason returns the text that tells an operator what this node waits for while it knows a list but has
// adopted none.
func (m *Machine) unadoptedWaitReason() string {
	return "a majority of the voters that are known: " + m.unadoptedList().names()
}

// sharesVoter reports whether c and d have a voter in common, by name and incarnation.
func (c Config) sharesVoter(d Config) bool {
	return slices.ContainsFunc(c.Voters, func(v Voter) bool { return d.Contains(v.Name, v.Incarnation) })
}

// strangers returns the sorted names of the peers that have last reported a list with none of this node's voters.
func (m *Machine) strangers() (names []string) {
	isOurs := func(v Voter) bool {
		_, ok := m.cur.find(v.Name)
		return ok
	}
	for name, r := range m.reports {
		if r.hash != m.hash && !m.cur.IsZero() && len(r.voters) > 0 && !slices.ContainsFunc(r.voters, isOurs) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// shouldAdopt reports whether this node should adopt d, another node's list, in place of its own.
func (m *Machine) shouldAdopt(d Config) bool {
	// If d includes this node or one of the current voters, it belongs to the same cluster, so the newer list wins.
	newer := d.Compare(m.cur)
	if d.Contains(m.self.Name, m.self.Incarnation) || m.cur.sharesVoter(d) {
		return newer > 0
	}

	// d may belong to another cluster.
	switch alone := len(m.cur.Voters) == 1 && m.cur.Contains(m.self.Name, m.self.Incarnation); {
	case !m.adoptedByMajority(d):
		return false
	case m.cur.IsZero():
		return true
	case alone && len(d.Voters) == 1: // both nodes bootstrapped alone, and only one list can stay
		return newer > 0 || newer == 0 && d.Voters[0].Name < m.self.Name
	case alone: // this node bootstrapped alone while it could not reach the others
		return true
	case m.countAdopters(m.cur, d.Hash()) >= m.cur.Majority(): // a majority of this node's own voters has moved to d
		return true
	}

	// Adopt d only if polling has shown that no majority uses this node's list any more. While a majority does, this
	// cluster can be at most one change ahead. One change cannot replace all voters, so d would be another cluster's.
	// Expired reports alone show nothing: among many nodes, a voter's hellos are further apart than reportTTL.
	return newer > 0 && m.now >= m.pollingSince+pollTimeout && !m.adoptedByMajority(m.cur) &&
		(m.pollUnanswered || !m.majorityCanAnswer())
}

// majorityCanAnswer reports whether a majority of the voters may still have their listed directories.
func (m *Machine) majorityCanAnswer() bool {
	n := 0
	for _, v := range m.cur.Voters {
		if r, told := m.reports[v.Name]; !told || r.inc == v.Incarnation {
			n++
		}
	}
	return n >= m.cur.Majority()
}

// pollVoters handles a newer list d that this node cannot adopt yet. It polls the voters of d and of the current list
// to learn which list each follows.
func (m *Machine) pollVoters(d Config) {
	if d.Compare(m.reportedList) > 0 {
		m.reportedList = d
	}

	if m.now < m.nextPollAt {
		return
	}
	if !m.pollUnanswered || m.now > m.nextPollAt+reportTTL {
		m.pollingSince = m.now
	}
	m.pollUnanswered = true
	m.nextPollAt = m.now + pollInterval

	// Every reply carries its sender's list, so send each voter a message that it will answer. A hello is answered only
	// by nodes with a newer list, such as the voters of d. Nodes with the same list answer kindCatchUpQuery.
	for _, v := range d.Voters {
		if v.Name != m.self.Name {
			m.send(v.Name, message{kind: kindHello})
		}
	}
	for _, v := range m.cur.Voters {
		if v.Name != m.self.Name {
			m.send(v.Name, message{kind: kindCatchUpQuery})
		}
	}
}

// mayBootstrap reports whether this node, which has no voter list, may create one. That is safe only if no cluster
// exists yet: all nodes in Bootstrap.Seen must have sent a message, and no peer may have a list with another voter than
// this node.
func (m *Machine) mayBootstrap() bool {
	for _, v := range m.bootstrap.Seen {
		if s, told := m.reports[v.Name]; v.Name != m.self.Name && (!told || s.inc != v.Incarnation) {
			return false
		}
	}
	for _, s := range m.reports {
		if s.hasOtherVoters {
			return false
		}
	}
	return true
}

// rebootstrap creates a new voter list on a node that knows an old list but cannot use it, as after a restore from a
// backup. The new list has only this node, and the former voters are added back when they have caught up. Its Losses is
// incremented, so that it wins over the old list if some node still has that. Unlike the first bootstrap, this
// tolerates more than Bootstrap.Expect nodes, because the cluster may have grown.
func (m *Machine) rebootstrap() {
	if m.bootstrap.Expect == 0 || len(m.bootstrapCandidates()) < m.bootstrap.Expect || !m.mayBootstrap() {
		return
	}

	old := m.unadoptedList()
	c := old.successor([]Voter{m.self})
	c.Losses++
	m.adopt(c, true)
	for _, v := range old.Voters {
		if v.Name != m.self.Name {
			m.formerVoters = append(m.formerVoters, v.Name)
		}
	}
}

// restoreHistory is the decoded Persist.History: the incarnation that wrote the state, and the voters from before a
// restore.
type restoreHistory struct {
	writtenBy    Incarnation
	restoredList Config   // the list that this directory had before it was restored or repaired
	formerVoters []string // former voters that this node will add back
}

func (h restoreHistory) encode() []byte {
	b := append([]byte{formatVersion}, h.writtenBy[:]...)
	b = appendConfig(b, h.restoredList)
	b = append(b, byte(len(h.formerVoters)))
	for _, name := range h.formerVoters {
		b = append(append(b, byte(len(name))), name...)
	}
	return b
}

func decodeRestoreHistory(b []byte) (h restoreHistory, err error) {
	if len(b) > MaxMessage {
		return h, fmt.Errorf("%w: history of %d bytes, at most %d", ErrState, len(b), MaxMessage)
	}

	r := reader{b: b}
	v := r.byte()
	h.writtenBy = r.incarnation()
	h.restoredList = r.config()
	for range min(int(r.byte()), MaxVoters) {
		h.formerVoters = append(h.formerVoters, r.string())
	}
	if r.malformed || len(r.b) > 0 || v != formatVersion {
		return h, fmt.Errorf("%w: history", ErrState)
	}
	return h, nil
}

// Open is like [New], but also handles a directory that was repaired, or restored from a backup of this or another
// node. Such a directory has a new [Incarnation], so the node neither votes in the list stored in state nor announces
// that list. past is the History field of the last [Persist]. It may be empty, because older releases did not write it.
func Open(self Voter, state, past []byte, seed uint64) (*Machine, error) {
	m, err := New(self, nil, seed)
	if err != nil || len(state) == 0 {
		return m, err
	}
	name, d, err := readState(state)
	if err != nil {
		return nil, err
	}

	// The directory was restored or repaired if the state was written under another incarnation than self has. past
	// records the writer. If past is empty, infer it from the node name in the state and from this node's entry in the
	// stored list.
	restored := name != self.Name
	if i, ok := d.cur.find(self.Name); ok && d.cur.Voters[i].Incarnation != self.Incarnation {
		restored = true
	}
	var h restoreHistory
	if len(past) > 0 {
		if h, err = decodeRestoreHistory(past); err != nil {
			return nil, err
		}
		restored = h.writtenBy != self.Incarnation
	}

	switch {
	case !restored:
		m.durable = d
		m.restoredList = h.restoredList
		m.formerVoters = h.formerVoters
	case d.cur.IsZero():
		m.restoredList = h.restoredList
	default:
		m.restoredList = d.cur
	}
	m.updateDerived()
	return m, nil
}

// Owner returns the name of the node that persisted a state.
func Owner(state []byte) (string, error) {
	name, _, err := readState(state)
	return name, err
}
