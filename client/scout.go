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
	"github.com/revokd/revokd/internal/view"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

const (
	// nodeAge is the largest age of the view of a node that is well. Nodes ask each other at least every 2 s.
	nodeAge = 3 * time.Second
	// surveyTime limits a survey, and surveyGrace the wait for more answers once a healthy node has answered.
	surveyTime  = 3 * time.Second
	surveyGrace = 250 * time.Millisecond
	// A client that is well looks for a nearer node some time after each change of its node. The time then doubles.
	balanceFirst = 20 * time.Second
	balanceLast  = 10 * time.Minute
	// A node is near if its round trip takes at most twice as long as the shortest one, plus nearSlack.
	nearSlack = 5 * time.Millisecond
)

// scouting is the state of the search for a better node. It is under Client.mu, and its times are on the monotonic
// clock.
type scouting struct {
	wake      chan struct{}
	busy      bool
	failures  int           // surveys since the view was last young
	notBefore time.Duration // of the next survey because of an old view
	balanceAt time.Duration // time of the next survey without such a reason
	interval  time.Duration // until the one after it
	hopeless  bool          // the last survey has found no node that could make the view young
	otherKey  bool          // all nodes that answered the last survey have another fingerprint key
	earlier   map[string]earlier
}

// earlier is a healthy node whose list of voters has a lower number than the one that this replica follows.
type earlier struct {
	name string
	at   time.Duration
}

// report is the answer of one node to a survey.
type report struct {
	addr string
	err  error
	age  time.Duration // of the view that the node shares with a majority; [view.Oldest] if there is none
	rtt  time.Duration
}

// worry is the age of the view from which the client looks for another node. Time is left to find one before checks
// become Unknown.
func (c *Client) worry() time.Duration { return min(c.cfg.MaxStaleness/2, c.cfg.ProbeEvery+nodeAge) }

// worried reports whether the view is older than that.
func (c *Client) worried() bool { return c.fresh.Load().Age(c.elapsed.Mono(), false) > c.worry() }

// healthy reports whether a node would keep the view young.
func (c *Client) healthy(r report) bool { return r.age <= c.worry()-c.cfg.ProbeEvery }

// planSurvey wakes the scout if a survey is due; mu is held.
func (c *Client) planSurvey(mono time.Duration) {
	s := &c.scouting
	due := mono >= s.balanceAt && c.stream != nil
	if c.worried() {
		due = mono >= s.notBefore
	} else {
		s.failures, s.hopeless, s.otherKey = 0, false, false
	}
	if due && !s.busy {
		s.busy = true
		signal(s.wake)
	}
}

// lively reports whether the node that is visited has been heard as often as expected; mu is held.
func (c *Client) lively(mono time.Duration) bool {
	if c.stream != nil {
		return mono-c.stream.heard <= c.cfg.ProbeEvery+c.grace()
	}
	return c.visit != nil && mono-c.visit.began <= c.grace()
}

func (c *Client) grace() time.Duration { return min(surveyGrace, c.worry()/8) }

// scout moves the session to a better node whenever there is one, until ctx ends.
func (c *Client) scout(ctx context.Context) {
	s := &c.scouting
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		}
		var reports []report
		worried := c.worried()
		if worried {
			reports = c.diagnose(ctx)
		} else if addrs := c.addresses(ctx); len(addrs) > 1 {
			reports = c.survey(ctx, addrs, false)
		}
		c.mu.Lock()
		mono := c.cfg.clock.Mono()
		maps.DeleteFunc(s.earlier, func(_ string, e earlier) bool { return mono-e.at >= remember })
		maps.DeleteFunc(c.nodes.shunned, func(addr string, _ time.Duration) bool { return !c.shuns(addr) })
		switch {
		case !worried:
			c.balance(reports)
			s.interval = min(2*s.interval, balanceLast)
			s.balanceAt = mono + jitter(s.interval)
		case c.worried():
			c.rescue(reports, mono)
			s.notBefore = mono + min(c.backoff(s.failures), jitter(c.worry()/2))
			s.failures++
		}
		s.busy = false
		idle := c.stream != nil && c.wish == ""
		c.reached.Broadcast()
		c.mu.Unlock()
		if idle && len(reports) > 1 {
			c.http.CloseIdleConnections()
		}
	}
}

// diagnose surveys the nodes because the view is old. It leaves the others alone while the node in use is healthy, as it
// is during a long copy.
func (c *Client) diagnose(ctx context.Context) []report {
	c.mu.Lock()
	_, outranked := c.outranked()
	addr, heard := c.node, c.stream != nil && c.lively(c.cfg.clock.Mono())
	c.mu.Unlock()
	if heard && !outranked {
		ctx, cancel := context.WithTimeout(ctx, c.worry()/4)
		defer cancel()
		if r := c.examine(ctx, addr); c.healthy(r) {
			return []report{r}
		}
	}
	return c.survey(ctx, c.known(ctx), true)
}

// survey asks all nodes at once how old their views are. In a hurry it does not wait long for silent nodes. Otherwise it
// also measures the round trips.
func (c *Client) survey(ctx context.Context, addrs []string, hurry bool) []report {
	ctx, cancel := context.WithTimeout(ctx, surveyTime)
	var calls sync.WaitGroup
	defer calls.Wait()
	defer cancel()
	answers := make(chan report, len(addrs))
	reports := make([]report, len(addrs))
	for i, addr := range addrs {
		reports[i] = report{addr: addr, err: errSilent, age: view.Oldest}
		calls.Go(func() {
			r := c.examine(ctx, addr)
			for n := 0; n < 2 && !hurry && r.err == nil; n++ { // the first call includes the handshake
				rtt := r.rtt
				r = c.examine(ctx, addr)
				r.rtt = min(r.rtt, rtt)
			}
			if r.err != nil {
				r.err = c.failed(ctx, addr, r.err)
			}
			answers <- r
		})
	}
	var enough <-chan time.Time
	for left := len(addrs); left > 0; {
		select {
		case r := <-answers:
			left--
			reports[slices.Index(addrs, r.addr)] = r
			if hurry && enough == nil && c.healthy(r) {
				enough = time.After(c.grace())
			}
		case <-enough:
			c.mu.Lock()
			awaited := c.lively(c.cfg.clock.Mono()) && errors.Is(c.visited(reports).err, errSilent) // it may be far away
			c.mu.Unlock()
			if !awaited {
				return reports
			}
			enough = time.After(c.grace())
		}
	}
	return reports
}

// examine asks one node how old its view is. Nodes of all releases say so in the answer to any lookup.
func (c *Client) examine(ctx context.Context, addr string) report {
	req := &revokdv1.LookupRequest{KeyId: uint64(c.ring), Fingerprints: make([]byte, 16)}
	began := c.cfg.clock.Mono()
	res, err := c.replication(addr).Lookup(ctx, connect.NewRequest(req))
	r := report{addr: addr, err: err, age: view.Oldest, rtt: c.cfg.clock.Mono() - began}
	if err == nil && res.Msg.GetQuorumAge().IsValid() {
		r.age = res.Msg.GetQuorumAge().AsDuration()
	}
	return r
}

func (c *Client) replication(addr string) revokdv1connect.ReplicationServiceClient {
	return revokdv1connect.NewReplicationServiceClient(c.http, c.url(addr), connect.WithReadMaxBytes(1<<20))
}

// visited returns the report of the node that the client follows, or is connecting to; mu is held.
func (c *Client) visited(reports []report) report {
	for _, r := range reports {
		if c.visit != nil && r.addr == c.visit.addr {
			return r
		}
	}
	return report{age: view.Oldest}
}

// usable returns the reports of nodes that are not known to follow an earlier list of voters, the preferred one first;
// mu is held.
func (c *Client) usable(reports []report) []report {
	list := slices.DeleteFunc(slices.Clone(reports), func(r report) bool {
		_, ok := c.scouting.earlier[r.addr]
		return ok
	})
	slices.SortFunc(list, func(a, b report) int { return c.prefer(a.addr, b.addr) })
	return list
}

// balance moves a client that is well to the near node that it prefers; mu is held.
func (c *Client) balance(reports []report) {
	reports = slices.DeleteFunc(c.usable(reports), func(r report) bool { return !c.healthy(r) || c.shuns(r.addr) })
	if len(reports) == 0 {
		return
	}
	shortest := reports[0].rtt
	for _, r := range reports {
		shortest = min(shortest, r.rtt)
	}
	clear(c.nodes.far)
	for _, r := range reports {
		c.nodes.far[r.addr] = r.rtt > 2*shortest+nearSlack
	}
	if best := c.usable(reports)[0].addr; c.visit != nil && c.visit.addr != best {
		c.move(best)
	}
}

// rescue moves a client whose view grows old to a node with a younger one; mu is held. If all nodes are equally badly
// off, the client stays.
func (c *Client) rescue(reports []report, mono time.Duration) {
	s := &c.scouting
	foreign := func(r report) bool { return errors.Is(r.err, ErrKeyChanged) }
	s.otherKey = slices.ContainsFunc(reports, foreign) &&
		!slices.ContainsFunc(reports, func(r report) bool { return r.err == nil })
	here := c.visited(reports)
	peer, outranked := c.outranked()
	s.hopeless = false
	if outranked = outranked && c.healthy(here); outranked {
		s.earlier[here.addr] = earlier{peer.Name, mono}
	} else if c.healthy(here) {
		return // the records are on their way
	}
	others := c.usable(reports)
	i := slices.IndexFunc(others, c.healthy)
	if i < 0 && !outranked {
		i = slices.IndexFunc(others, func(r report) bool { return r.age < here.age/2 })
	}
	switch {
	case i >= 0:
		c.move(others[i].addr)
	case outranked && c.recovered(c.nodes.count):
		clear(s.earlier)
		c.news.recovered = true
		_ = c.step(replication.SetVoters{Voters: c.core.VotersOf(peer.ID)})
	default:
		s.hopeless = len(reports) == c.nodes.count
	}
}

// outranked returns the node of the session if this replica has passed over its list of voters; mu is held.
func (c *Client) outranked() (replication.PeerStats, bool) {
	for _, p := range c.core.Peers() {
		if v := c.core.VotersOf(p.ID); len(v.Names) > 0 && v.Hash != c.core.Voters().Hash {
			return p, true
		}
	}
	return replication.PeerStats{}, false
}

// recovered reports whether the cluster has begun again with an earlier list of voters, as after a recovery from a
// backup; mu is held. A minority with such a list may be strays, which lack what the others acknowledge.
func (c *Client) recovered(addresses int) bool {
	voters, seen := c.core.Voters(), make(map[string]bool)
	for _, e := range c.scouting.earlier {
		if slices.Contains(voters.Names, e.name) {
			seen[e.name] = true
		}
	}
	return len(seen) >= voters.Majority() || len(c.scouting.earlier) > addresses/2
}
