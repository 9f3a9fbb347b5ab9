package client

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/shared/view"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

const (
	// maxHealthyStaleness is the greatest staleness of a healthy node. Nodes probe each other at least every 2 s.
	maxHealthyStaleness = 3 * time.Second
	// surveyTimeout limits a survey, which asks all nodes for their staleness. surveyGrace limits the wait for more
	// answers once a healthy node has answered.
	surveyTimeout = 3 * time.Second
	surveyGrace   = 250 * time.Millisecond
	// A healthy client looks for a nearer node about firstBalanceInterval after each change of node. The interval then
	// doubles up to maxBalanceInterval.
	firstBalanceInterval = 20 * time.Second
	maxBalanceInterval   = 10 * time.Minute
	// A node is near if its round trip takes at most twice as long as the shortest one, plus nearMargin.
	nearMargin = 5 * time.Millisecond
)

// failoverState is the state of the search for a better node. It is guarded by Client.mu, and its times are on the
// monotonic clock.
type failoverState struct {
	wake         chan struct{}           // signals runSurveys
	surveying    bool                    // a survey is requested or running
	failures     int                     // surveys since the replica was last fresh
	notBefore    time.Duration           // earliest time of the next survey that staleness triggers
	balanceAt    time.Duration           // time of the next periodic survey, which looks for a nearer node
	interval     time.Duration           // current interval between periodic surveys
	noBetterNode bool                    // the last survey found no node that could make the replica fresh
	keyMismatch  bool                    // all nodes that answered the last survey have another fingerprint key
	outdated     map[string]outdatedNode // by address
	stopSurvey   context.CancelFunc      // ends the latest survey without a result
	hasConns     bool                    // surveys have opened connections that are still open
	periodic     bool                    // that survey looks for a nearer node, not for a healthy one
	// nodeCannotAnswer says that the current node has told the last survey that it is not ready, or too stale for
	// checks. A node that was silent has not.
	nodeCannotAnswer bool
}

// outdatedNode is a healthy node whose voter list has a lower version than the list that this replica follows.
type outdatedNode struct {
	name string
	at   time.Duration // when a survey found it outdated
}

// surveyReport is one node's answer to a survey, in which the client asks all nodes for their staleness.
type surveyReport struct {
	addr string
	err  error
	age  time.Duration // the node's staleness with respect to a quorum; [view.Oldest] if unknown
	rtt  time.Duration
}

// failoverAge is the staleness at which the client looks for another node. It leaves time to find one before checks
// become Unknown.
func (c *Client) failoverAge() time.Duration {
	// Services that start together make the nodes lag, and their surveys would add to that. A stand-in can wait: its
	// lookups try other nodes, and a node that is silent or partitioned loses the session anyway.
	if c.isStandIn {
		return min(c.cfg.MaxStaleness/2, outageSilence)
	}
	return min(c.cfg.MaxStaleness/2, c.cfg.ProbeEvery+maxHealthyStaleness)
}

// needsFailover reports whether the replica's staleness exceeds failoverAge.
func (c *Client) needsFailover() bool {
	return c.fresh.Load().Age(c.elapsed.Mono(), false) > c.failoverAge()
}

// healthy reports whether following the reporting node would keep the replica's staleness below failoverAge.
func (c *Client) healthy(r surveyReport) bool { return r.age <= c.failoverAge()-c.cfg.ProbeEvery }

// planSurvey wakes runSurveys if it is time to ask the nodes for their staleness; mu is held.
func (c *Client) planSurvey(mono time.Duration) {
	s := &c.failover
	due := mono >= s.balanceAt && c.stream != nil
	if c.needsFailover() {
		// The first copy is stale until it ends, which says nothing about its node. It is left alone while the stand-in
		// answers the checks.
		copying := !c.ready.Load() && c.standIn.Load() != nil
		due = mono >= s.notBefore && !copying
		s.abandonSurvey()
	} else {
		s.failures = 0
		s.noBetterNode = false
		s.keyMismatch = false
	}

	if due && !s.surveying {
		s.surveying = true
		signal(s.wake)
	}
}

// surveysAreOver reports, once, that the connections which surveys have opened to other nodes can be closed; mu is
// held. A stale replica keeps them, or a crowd of such replicas would pay for new ones every few seconds.
func (c *Client) surveysAreOver() bool {
	s := &c.failover
	over := s.hasConns && !s.surveying && c.stream != nil && c.target == "" && !c.needsFailover()
	s.hasConns = s.hasConns && !over
	return over
}

// abandonSurvey ends a periodic survey without a result; mu is held. A silent address holds a survey up for
// surveyTimeout. Meanwhile it must not delay a failover, and its old answers must not lead back to a node that the
// client has left.
func (s *failoverState) abandonSurvey() {
	if s.periodic {
		s.stopSurvey()
	}
}

// responsive reports whether the current node has sent something as recently as expected; mu is held.
func (c *Client) responsive(mono time.Duration) bool {
	if c.stream != nil {
		return mono-c.stream.lastHeard <= c.cfg.ProbeEvery+c.responseGrace()
	}
	return c.attempt != nil && mono-c.attempt.began <= c.responseGrace()
}

// mayBeBalanced reports whether a new connection to the only address may lead to another node; mu is held.
func (c *Client) mayBeBalanced() bool {
	return c.nodes.count == 1 && (c.ready.Load() && len(c.core.Voters().Names) > 1 || c.cfg.assumeBalancer)
}

// silentAtOnlyAddress reports whether a session, or the attempt to begin one, should give way to another at the same
// address; mu is held. A survey cannot tell, because behind a load balancer another node may answer it.
func (c *Client) silentAtOnlyAddress(mono time.Duration) bool {
	if !c.mayBeBalanced() || c.attempt == nil {
		return false
	}
	return mono-c.attempt.began > maxHealthyStaleness &&
		(c.stream == nil || mono-c.stream.lastHeard > maxHealthyStaleness)
}

// responseGrace is how much later than expected a node may respond before the client stops waiting for it.
func (c *Client) responseGrace() time.Duration { return min(surveyGrace, c.failoverAge()/8) }

// runSurveys surveys the nodes when planSurvey asks for it, and moves the session to a better node if there is one,
// until ctx ends.
func (c *Client) runSurveys(ctx context.Context) {
	s := &c.failover
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		}
		if c.skipsSurvey(ctx) {
			continue
		}

		// Ask the nodes, without the lock. A stale replica looks for a healthy node, and a fresh one for a nearer node.
		surveyCtx, stop := context.WithCancel(ctx)
		c.mu.Lock()
		stale := c.needsFailover()
		s.stopSurvey, s.periodic = stop, !stale
		c.mu.Unlock()
		var reports []surveyReport
		if stale {
			reports = c.diagnose(c.patient(surveyCtx))
		} else if addrs := c.resolveAddresses(ctx); len(addrs) > 1 && !c.isSettled(addrs) {
			reports = c.survey(surveyCtx, addrs, false)
		}

		// Forget old penalties, act on the reports, and schedule the next survey.
		c.mu.Lock()
		mono := c.cfg.clock.Mono()
		maps.DeleteFunc(s.outdated, func(_ string, e outdatedNode) bool { return mono-e.at >= penaltyTime })
		maps.DeleteFunc(c.nodes.penalized, func(addr string, _ time.Duration) bool { return !c.isPenalized(addr) })
		switch {
		case surveyCtx.Err() != nil: // abandoned
		case !stale:
			c.rebalance(reports)
			s.interval = min(2*s.interval, maxBalanceInterval)
			s.balanceAt = mono + jitter(s.interval)
		case c.needsFailover():
			c.failOver(reports, mono)
			s.notBefore = mono + min(c.backoff(s.failures), jitter(c.failoverAge()/2))
			s.failures++
			if c.allSilent(mono) { // the budget of dials sets the pace, and a call must be there to get an answer
				s.notBefore = mono + c.backoff(0)
			}
		}

		stop()
		s.surveying = false
		s.hasConns = s.hasConns || len(reports) > 1
		c.stateChanged.Broadcast()
		c.mu.Unlock()
	}
}

// isSettled reports whether a periodic survey would only cost connections: the client knows how far all nodes are, and
// follows the one that it likes best, which is near however near the others may be.
func (c *Client) isSettled(addrs []string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, addr := range addrs {
		if _, surveyed := c.nodes.far[addr]; !surveyed || c.nodes.rank(addr) < c.nodes.rank(c.node) {
			return false
		}
	}
	return slices.ContainsFunc(c.core.Peers(), func(p replication.PeerStats) bool {
		return p.Timed && p.RTT <= nearMargin
	})
}

// diagnose surveys the nodes because the replica is stale. It asks no other node while the current one is healthy, as
// it is during a long initial sync.
func (c *Client) diagnose(ctx context.Context) []surveyReport {
	c.mu.Lock()
	_, outdated := c.outdatedPeer()
	addr := c.node
	responsive := c.stream != nil && c.responsive(c.cfg.clock.Mono())
	allSilent := c.allSilent(c.cfg.clock.Mono())
	c.mu.Unlock()

	if allSilent { // the nodes may have moved, and while the session is kept nothing else resolves their names
		return c.survey(ctx, c.resolveAddresses(ctx), true)
	}
	if responsive && !outdated {
		ctx, cancel := context.WithTimeout(ctx, c.failoverAge()/4)
		defer cancel()
		if r := c.probe(ctx, addr); c.healthy(r) {
			return []surveyReport{r}
		}
	}
	return c.survey(ctx, c.cachedAddresses(ctx), true)
}

// survey asks all nodes concurrently for their staleness. With hurry it returns soon after the first healthy answer.
// Otherwise it waits for all nodes and measures their round trips.
func (c *Client) survey(ctx context.Context, addrs []string, hurry bool) []surveyReport {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	var calls sync.WaitGroup
	defer calls.Wait()
	defer cancel()

	answers := make(chan surveyReport, len(addrs))
	reports := make([]surveyReport, len(addrs))
	for i, addr := range addrs {
		reports[i] = surveyReport{addr: addr, err: errSilent, age: view.Oldest}
		calls.Go(func() {
			r := c.probe(ctx, addr)
			for n := 0; n < 2 && !hurry && r.err == nil; n++ { // the first call includes the handshake
				rtt := r.rtt
				r = c.probe(ctx, addr)
				r.rtt = min(r.rtt, rtt)
			}
			if r.err != nil {
				r.err = c.explainFailure(ctx, addr, r.err)
			}
			answers <- r
		})
	}

	// Collect the answers. With hurry, the first healthy one starts a short timer.
	var enough <-chan time.Time
	for left := len(addrs); left > 0; {
		select {
		case r := <-answers:
			left--
			reports[slices.Index(addrs, r.addr)] = r
			if hurry && enough == nil && c.healthy(r) {
				enough = time.After(c.responseGrace())
			}
		case <-enough:
			c.mu.Lock()
			// Keep waiting if the current node is alive but has not answered yet: it may just be far away.
			awaited := c.responsive(c.cfg.clock.Mono()) && errors.Is(c.currentReport(reports).err, errSilent)
			c.mu.Unlock()
			if !awaited {
				return reports
			}
			enough = time.After(c.responseGrace())
		}
	}
	return reports
}

// probe asks one node for its staleness. It sends a dummy lookup, whose response includes that.
func (c *Client) probe(ctx context.Context, addr string) surveyReport {
	req := &revokdv1.LookupRequest{KeyId: uint64(c.ringID), Fingerprints: make([]byte, 16)}
	began := c.cfg.clock.Mono()
	res, err := c.replication(addr).Lookup(ctx, connect.NewRequest(req))
	r := surveyReport{addr: addr, err: err, age: view.Oldest, rtt: c.cfg.clock.Mono() - began}
	if err == nil && res.Msg.GetQuorumAge().IsValid() {
		r.age = res.Msg.GetQuorumAge().AsDuration()
	}
	return r
}

func (c *Client) replication(addr string) revokdv1connect.ReplicationServiceClient {
	return revokdv1connect.NewReplicationServiceClient(c.http, c.url(addr), connect.WithReadMaxBytes(1<<20))
}

// currentReport returns the report of the node that the client follows, or is connecting to; mu is held.
func (c *Client) currentReport(reports []surveyReport) surveyReport {
	for _, r := range reports {
		if c.attempt != nil && r.addr == c.attempt.addr {
			return r
		}
	}
	return surveyReport{age: view.Oldest}
}

// usableReports returns the reports sorted by preference, without nodes known to have an outdated voter list; mu is
// held.
func (c *Client) usableReports(reports []surveyReport) []surveyReport {
	list := slices.DeleteFunc(slices.Clone(reports), func(r surveyReport) bool {
		_, ok := c.failover.outdated[r.addr]
		return ok
	})
	slices.SortFunc(list, func(a, b surveyReport) int { return c.comparePreference(a.addr, b.addr) })
	return list
}

// rebalance moves a healthy client to its preferred node among the near ones; mu is held.
func (c *Client) rebalance(reports []surveyReport) {
	reports = slices.DeleteFunc(c.usableReports(reports), func(r surveyReport) bool {
		return !c.healthy(r) || c.isPenalized(r.addr)
	})
	if len(reports) == 0 {
		return
	}

	shortest := reports[0].rtt
	for _, r := range reports {
		shortest = min(shortest, r.rtt)
	}
	clear(c.nodes.far)
	for _, r := range reports {
		c.nodes.far[r.addr] = r.rtt > 2*shortest+nearMargin
	}

	if best := c.usableReports(reports)[0].addr; c.attempt != nil && c.attempt.addr != best {
		c.switchTo(best)
	}
}

// failOver moves a stale client to a fresher node; mu is held. If all nodes are about equally stale, the client stays.
func (c *Client) failOver(reports []surveyReport, mono time.Duration) {
	s := &c.failover

	// Note whether the nodes have another fingerprint key, for Status.
	foreign := func(r surveyReport) bool { return errors.Is(r.err, ErrKeyChanged) }
	s.keyMismatch = slices.ContainsFunc(reports, foreign) &&
		!slices.ContainsFunc(reports, func(r surveyReport) bool { return r.err == nil })

	// A healthy node is left only if its voter list is outdated.
	here := c.currentReport(reports)
	s.nodeCannotAnswer = c.stream != nil && here.addr != "" && here.age > c.cfg.MaxStaleness && !isTimeout(here.err)
	peer, outdated := c.outdatedPeer()
	s.noBetterNode = false
	outdated = outdated && c.healthy(here)
	if outdated {
		s.outdated[here.addr] = outdatedNode{peer.Name, mono}
	} else if c.healthy(here) && (c.stream == nil || c.stream.keptUntil == 0) { // a kept session is dead, then
		return // the node is fine, and the replica is still catching up
	}

	// Take the most preferred healthy node, or else one that is less than half as stale.
	others := c.usableReports(reports)
	i := slices.IndexFunc(others, c.healthy)
	if i < 0 && !outdated {
		i = slices.IndexFunc(others, func(r surveyReport) bool { return r.age < here.age/2 })
	}
	switch {
	case i >= 0:
		c.switchTo(others[i].addr)
	case outdated && c.clusterRecovered(c.nodes.count):
		clear(s.outdated)
		c.logged.recovered = true
		_ = c.step(replication.SetVoters{Voters: c.core.VotersOf(peer.ID)})
	default:
		s.noBetterNode = len(reports) == c.nodes.count
	}
}

// outdatedPeer returns the current node if this replica has rejected that node's voter list in favor of a newer one; mu
// is held.
func (c *Client) outdatedPeer() (replication.PeerStats, bool) {
	for _, p := range c.core.Peers() {
		if v := c.core.VotersOf(p.ID); len(v.Names) > 0 && v.Hash != c.core.Voters().Hash {
			return p, true
		}
	}
	return replication.PeerStats{}, false
}

// clusterRecovered reports whether the cluster has restarted with an older voter list, as after a restore from a
// backup; mu is held. It requires a majority, because a minority with such a list may be leftover nodes that lack
// acknowledged writes.
func (c *Client) clusterRecovered(addresses int) bool {
	voters, seen := c.core.Voters(), make(map[string]bool)
	for _, e := range c.failover.outdated {
		if slices.Contains(voters.Names, e.name) {
			seen[e.name] = true
		}
	}
	return len(seen) >= voters.Majority() || len(c.failover.outdated) > addresses/2
}
