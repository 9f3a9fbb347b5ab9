package node

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
)

const (
	// maxReporters is how many limited credentials, those that may not revoke every user, get token statistics of their
	// own. When there are more, the one that has not reported for the longest time is evicted.
	maxReporters          = 64
	maxLimitedBytes       = 128 << 10   // of their statistics in one report
	reportExchangeTimeout = time.Second // for one exchange of reports with another node
)

// tokenStats is what the node knows about the claims that tokens have: from its own checks, from client replicas, and
// from other nodes.
//
// The node cannot verify a replica's report, or the claims that a caller passes. A limited credential, one that may not
// revoke every user, must not be able to make the writes of others fail. So what it shows can add notes to any write,
// but can fail or move only its own.
type tokenStats struct {
	trusted *revocation.TokenStats // without what limited credentials have shown; only this is stored in the journal
	all     *revocation.TokenStats // with that
	// checkedKinds and rotatedKinds have the kinds of tokens that were checked, and rotated, since the last tick. The
	// first token of each kind is always added to the statistics.
	checkedKinds, rotatedKinds revocation.Variety

	mu        sync.Mutex // guards reporters
	reporters []reporter // one per limited credential, the most recently heard last
}

// reporter is a limited credential with what it has reported.
type reporter struct {
	name  string // its Writer.ID
	stats *revocation.TokenStats
}

// reportedBy returns what the named limited credential has shown, or s.trusted if name is empty. For a new name it adds
// an entry, evicting the oldest if necessary.
func (s *tokenStats) reportedBy(name string) *revocation.TokenStats {
	if name == "" {
		return s.trusted
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r := reporter{name: name}
	if i := slices.IndexFunc(s.reporters, func(r reporter) bool { return r.name == name }); i >= 0 {
		r = s.reporters[i]
		s.reporters = slices.Delete(s.reporters, i, i+1)
	} else if len(s.reporters) == maxReporters {
		s.reporters = slices.Delete(s.reporters, 0, 1)
	}
	if r.stats == nil {
		r.stats = revocation.NewTokenStats()
	}
	s.reporters = append(s.reporters, r)
	return r.stats
}

// reliable returns the statistics that no other limited credential can have forged: s.trusted, and what the writer by
// has shown itself. by may be nil.
func (s *tokenStats) reliable(by *Writer) []*revocation.TokenStats {
	list := []*revocation.TokenStats{s.trusted}
	for _, r := range s.limited() {
		if by != nil && r.name == by.ID {
			list = append(list, r.stats)
		}
	}
	return list
}

// limited returns a copy of s.reporters.
func (s *tokenStats) limited() []reporter {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.reporters)
}

// confirmed returns the finding of all statistics if reliable ones have one too, and otherwise the zero value. So what
// a limited credential shows can prevent the failure of somebody else's write, but not cause it.
func confirmed[T comparable](s *tokenStats, by *Writer, find func(*revocation.TokenStats) T) (none T) {
	found := func(t *revocation.TokenStats) bool { return find(t) != none }
	if all := find(s.all); all != none && slices.ContainsFunc(s.reliable(by), found) {
		return all
	}
	return none
}

// Saw adds the claims of a token to the node's token statistics, as sampled checks do. limited is as for [Node.Learn],
// and empty if the node has verified the signature.
func (n *Node) Saw(c *revocation.Claims, use revocation.Use, limited string) {
	now := n.statsClock()
	use |= n.table.UseOf(c, now)
	n.table.Remember(n.tokenStats.reportedBy(limited), c, use, now)
	n.tokenStats.all.Add(n.Policy(), c, use, now)
}

// statsClock returns the time of the token statistics in Unix milliseconds: the corrected wall clock, which also dates
// cutoffs. [Node.Now] may lag, and would make new tokens look issued in the future.
func (n *Node) statsClock() int64 {
	now := n.cfg.Clock.Now()
	if n.members != nil {
		c := &n.members.clockCorrection
		c.mu.Lock()
		defer c.mu.Unlock()
		now = now.Add(c.by)
	}
	return now.UnixMilli()
}

// RefreshSurvives reports whether the node has seen refresh tokens that would stay valid if c's session were revoked,
// because either they or c have no session id.
func (n *Node) RefreshSurvives(c *revocation.Claims) bool {
	return n.tokenStats.all.RefreshSurvives(n.Policy(), c, n.Now())
}

// TypesRefresh is [revocation.TokenStats.TypesRefresh] for the trusted statistics.
func (n *Node) TypesRefresh(c *revocation.Claims) bool {
	return n.tokenStats.trusted.TypesRefresh(n.Policy(), c)
}

// Witness returns the cause and the cure if a stored write leaves tokens active that it is meant to cover, and
// otherwise "". by may be nil.
func (n *Node) Witness(w revocation.Intent, by *Writer) (why string) {
	if w.CutAt == 0 && !w.AllOfUser && w.Login == nil { // it means only what it matches
		return ""
	}
	w.Request = n.reach(*w.Request)
	for _, s := range n.tokenStats.reliable(by) {
		why = cmp.Or(why, n.table.Witness(s, w, n.Now()))
	}
	return why
}

// Lead returns how many milliseconds ahead the node puts the cutoff of r, because it has seen tokens that were dated
// ahead, or 0. by may be nil.
func (n *Node) Lead(r *revocation.Request, by *Writer) (lead int64) {
	for _, s := range n.tokenStats.reliable(by) {
		lead = max(lead, s.Lead(n.Policy(), r, n.statsClock()))
	}
	return lead
}

// Report describes the tokens that a node or a client replica has seen: see [revocation.TokenStats.ReportAt].
type Report struct {
	Seen []byte // the encoded statistics that the sender trusts
	// Hearsay is like Seen, but includes the less trusted reports of credentials that may not revoke every user.
	Hearsay []byte
	// Limited has, from a node, what each of these credentials has shown, because its next write may go to any node.
	Limited map[string][]byte
	Checks  []byte // from a node: the ways in which applications check tokens; see check_ways.go
}

// Report returns what the node knows about tokens, for another node.
func (n *Node) Report() Report {
	now := n.statsClock()
	checks, _ := n.checkWays.encode()
	limited, room := map[string][]byte{}, maxLimitedBytes
	for _, r := range n.tokenStats.limited() {
		if b := r.stats.ReportAt(now); len(b) <= room {
			limited[r.name], room = b, room-len(b)
		}
	}
	return Report{n.tokenStats.trusted.ReportAt(now), n.tokenStats.all.ReportAt(now), limited, checks}
}

// Learn merges the report of another node or a client replica into the token statistics. limited is the [Writer.ID] of
// the sender's credential if that may not revoke every user, and otherwise empty. The report of such a sender is not
// trusted.
func (n *Node) Learn(r Report, limited string) {
	policy := n.Policy()
	now := n.statsClock()
	n.tokenStats.all.Merge(policy, r.Seen, now)
	n.tokenStats.all.Merge(policy, r.Hearsay, now)
	n.tokenStats.reportedBy(limited).Merge(policy, r.Seen, now)
	if limited != "" {
		return
	}

	n.checkWays.merge(r.Checks, silentWayTTL, n.Now())
	for name, report := range r.Limited {
		// Nodes that evicted for each other's reports would never agree.
		if known := n.tokenStats.limited(); len(known) < maxReporters ||
			slices.ContainsFunc(known, func(r reporter) bool { return r.name == name }) {
			n.tokenStats.reportedBy(name).Merge(policy, report, now)
		}
	}
}

// exchangeReportsLoop exchanges reports on tokens with the connected nodes whenever this node has learned something,
// because any node may take the next write. It runs until ctx ends. A failed exchange is not retried: the next one
// makes up for it, as does the periodic poll of the peers' policies.
func (m *membership) exchangeReportsLoop(ctx context.Context) error {
	// A node gets a report when its session is new, or when the version of any of its parts has changed.
	type state struct {
		session            replication.PeerID
		trusted, all, ways uint64
	}
	var lastReport map[string]state
	return m.n.every(ctx, tickInterval, func() {
		trusted, all := m.n.tokenStats.trusted.Version(), m.n.tokenStats.all.Version()
		for _, r := range m.n.tokenStats.limited() {
			all += r.stats.Version()
		}
		ways, _ := m.n.checkWays.state()
		if all == 0 && ways == 0 { // the node knows of no token and no check yet
			return
		}

		next := make(map[string]state, len(lastReport))
		var calls sync.WaitGroup
		for name, id := range m.n.replicator.peerSessions() {
			next[name] = state{id, trusted, all, ways}
			if next[name] != lastReport[name] {
				calls.Go(func() { m.exchangeReports(ctx, name) })
			}
		}
		calls.Wait()
		lastReport = next
	})
}

// exchangeReports sends this node's report to the named node, and learns from the report that comes back.
func (m *membership) exchangeReports(ctx context.Context, name string) {
	ctx, cancel := context.WithTimeout(ctx, reportExchangeTimeout)
	defer cancel()
	theirs, err := m.cfg.Share(ctx, name, m.addrOf(name), m.n.Report())
	if err != nil {
		m.n.log.Debug("another node has not taken the report on tokens", "node", name, "error", err)
		return
	}
	m.n.Learn(theirs, "")
}

// peerSessions returns the sessions with other nodes, by name.
func (r *replicator) peerSessions() map[string]replication.PeerID {
	r.mu.Lock()
	defer r.mu.Unlock()
	ids := make(map[string]replication.PeerID, len(r.nodeSessions))
	for name, s := range r.nodeSessions {
		ids[name] = s.id
	}
	return ids
}

// putTokenStats adds the trusted token statistics to a batch of the journal, if they have changed.
func (n *Node) putTokenStats(b *journal.Batch) {
	if stats, changed := n.tokenStats.trusted.Marshal(); changed {
		n.putLargeValue(b, metaTokenStats, stats)
	}
}
