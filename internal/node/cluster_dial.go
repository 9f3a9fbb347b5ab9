package node

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/cluster/voters"
	"github.com/revokd/revokd/internal/shared/backoff"
)

// dialState is the reconnection state for one peer. membership.mu guards it. Times are on the monotonic clock.
type dialState struct {
	inProgress    bool          // a dial or its session is in progress
	lastConnected time.Duration // when the peer last had a session, or else when dialing it began
	nextAttempt   time.Duration // earliest time of the next attempt
	retries       int           // pauses since the backoff last started over
	lastWarning   time.Duration // time of the last warning that there is no session; 0: none since the last session
	lastErr       error         // of the last attempt
}

// sessionsLoop keeps replication sessions open with the members that [neighbours] selects, until ctx ends.
func (m *membership) sessionsLoop(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	t := time.NewTicker(sessionCheckInterval)
	defer t.Stop()
	for {
		if m.gossip.Named() { // do not dial until gossip has ruled out another node with this name
			m.dialMissing(ctx, g)
		}
		m.n.replicator.step(replication.SetMembers{Count: countWriters(m.gossip.Members())})
		select {
		case <-ctx.Done():
			return g.Wait()
		case <-m.dialWake:
		case <-t.C:
		}
	}
}

// countWriters counts the members that may write records: those with an API that have neither left nor died.
func countWriters(members []cluster.Member) (n int) {
	for _, p := range members {
		if p.Meta.APIAddr != "" && p.Status != cluster.Left && p.Status != cluster.Dead {
			n++
		}
	}
	return n
}

// dialMissing dials the neighbours that have no session. Of two nodes, the one whose name sorts first dials at once,
// and the other only after dialHeadStart.
func (m *membership) dialMissing(ctx context.Context, g *errgroup.Group) {
	now := m.n.cfg.Clock.Mono()
	m.mu.Lock()
	defer m.mu.Unlock()

	for name, addr := range m.wantedPeers() {
		d := m.dials[name]
		if d == nil {
			d = &dialState{lastConnected: now}
			m.dials[name] = d
		}

		switch {
		case m.n.replicator.connected(name):
			d.lastConnected = now
			if d.lastWarning != 0 {
				d.lastWarning = 0
				m.n.log.Info("there is a session again", "node", name)
			}
		case d.inProgress || now < d.nextAttempt: // an attempt is running, or it is too early for the next
		case m.n.cfg.Name > name && now-d.lastConnected < dialHeadStart: // the peer dials first
		default:
			d.inProgress = true
			g.Go(func() error {
				m.dialAndServe(ctx, name, addr, d)
				return nil
			})
		}
	}
}

// wantedPeers returns the API addresses, by name, of the members with which this node needs a session. It also forgets
// the dial state of all others. m.mu must be held.
func (m *membership) wantedPeers() map[string]string {
	st := m.status.Load()
	list := neighbours(m.gossip.Members(), st.Config, m.n.cfg.Name)
	// After a restore from a backup, also dial the former voters: only they know if the restored list is current.
	for name, addr := range neighbours(m.gossip.Members(), st.Before, m.n.cfg.Name) {
		list[name] = addr
	}

	for name := range m.dials {
		if list[name] == "" && !m.dials[name].inProgress {
			delete(m.dials, name)
		}
	}
	return list
}

// neighbours returns the API addresses, by name, of the members with which the named node keeps sessions: all voters,
// and the nodes near it on the ring of names (in a small cluster, all nodes). A voter has sessions with every node,
// because its acknowledgements count. A voter remains a neighbour even if gossip declares it dead: gossip may fail
// where sessions work, and anyone with the gossip key can have a node declared dead.
func neighbours(members []cluster.Member, config voters.Config, name string) map[string]string {
	votes := func(name string) bool {
		return slices.ContainsFunc(config.Voters, func(v voters.Voter) bool { return v.Name == name })
	}

	members = slices.DeleteFunc(slices.Clone(members), func(p cluster.Member) bool {
		return p.Meta.APIAddr == "" || p.Status == cluster.Left ||
			p.Name != name && p.Status == cluster.Dead && !votes(p.Name)
	})

	list := make(map[string]string)
	self := slices.IndexFunc(members, func(p cluster.Member) bool { return p.Name == name })
	if self < 0 {
		return list
	}
	for i, p := range members {
		if i != self && (replication.Near(i, self, len(members)) || votes(name) || votes(p.Name)) {
			list[p.Name] = p.Meta.APIAddr
		}
	}
	return list
}

// dialAndServe dials a peer and runs the session until it ends. Then it schedules the next attempt: at once if the dial
// has timed out, and otherwise with backoff and jitter.
func (m *membership) dialAndServe(ctx context.Context, name, addr string, d *dialState) {
	began := m.n.cfg.Clock.Mono()
	dialCtx, cancel := context.WithTimeout(ctx, dialTimeout)
	stream, err := m.cfg.Dial(dialCtx, name, addr)
	// A dial that fails slowly counts as timed out, whatever its error says. For example, an unanswered ARP request
	// ends in "no route to host" after seconds.
	timedOut := err != nil && m.n.cfg.Clock.Mono()-began >= maxDialBackoff
	if err == nil {
		err = m.n.Session(ctx, stream, SessionPeer{Name: name, Dialed: true})
	}
	cancel()

	// Schedule the next attempt. After a session that has lasted, the backoff starts over.
	now := m.n.cfg.Clock.Mono()
	m.mu.Lock()
	defer m.mu.Unlock()
	if now-began > sessionTimeout {
		d.retries = 0
	}
	d.lastErr = err
	d.inProgress = false
	d.nextAttempt = now + backoff.Exponential{Min: minDialBackoff, Max: maxDialBackoff}.Delay(d.retries)
	d.retries++
	if timedOut { // a pause would only delay the recovery from a partition
		d.retries = 0
		d.nextAttempt = now
		m.wakeDialer()
	}

	// Warn only if the peer has been unreachable for a while, and not after every attempt.
	switch {
	case ctx.Err() != nil:
	case now-d.lastConnected < noSessionWarnDelay || d.lastWarning != 0 && now-d.lastWarning < noSessionWarnInterval ||
		m.n.replicator.connected(name):
		m.n.log.Debug("no session", "node", name, "error", err)
	default:
		d.lastWarning = now
		m.n.log.Warn("there is no session with a member, so replication with it is incomplete",
			"node", name, "address", addr, "for", (now - d.lastConnected).Round(time.Second).String(), "error", err)
	}
}
