package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"runtime"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/view"
)

// Status describes a replica.
type Status struct {
	Ready     bool   // the first sync has ended, and in Filter mode the filter has arrived
	Node      string // address of the node in use; empty if there is none
	Since     time.Time
	Sessions  uint64 // replication sessions started so far
	Records   int    // approximate in Filter mode
	Bytes     int64  // memory used by records
	BytesIn   uint64
	Voters    []VoterStatus
	QuorumAge time.Duration // staleness with respect to a quorum; the largest Duration if never synced
	AllAge    time.Duration
	RTT       time.Duration
	Behind    uint64        // records that the node has and this replica still lacks
	LastError error         // why the last session ended or failed to begin
	Filter    *FilterStatus // nil in Full mode
}

// FilterStatus has the counters of Filter mode.
type FilterStatus struct {
	Filtered  uint64 // records in the filter
	Recent    int    // records received since the filter was built
	AsOf      time.Time
	Refreshed uint64 // filters that replaced an older one
	Doubts    uint64 // checks that the filter could not answer
	Asks      uint64 // calls to nodes that these checks caused
}

// VoterStatus reports how far a replica lags behind one voter.
type VoterStatus struct {
	Name string
	Age  time.Duration // staleness with respect to the voter; the largest Duration if never synced
}

// Status returns the current status.
func (c *Client) Status() Status {
	c.mu.Lock()
	defer c.mu.Unlock()

	mono := c.elapsed.Mono()
	f := c.fresh.Load()
	h := c.data.Load()
	items, bytes := h.table.Size()
	defer runtime.KeepAlive(h)
	s := Status{
		Ready: c.complete(), Sessions: c.sessions, Records: items, Bytes: bytes, BytesIn: c.bytesIn,
		QuorumAge: f.Age(mono, false), AllAge: f.Age(mono, true), LastError: c.lastError,
	}
	if c.failover.keyMismatch || c.keyMismatch {
		s.LastError = ErrKeyChanged
	}

	if h.filtered != nil {
		s.Filter = &FilterStatus{
			Recent: items, Refreshed: c.filterRefreshes.Load(), Doubts: c.filterHits.Load(), Asks: c.lookups.Load(),
		}
	}
	if h.filtered != nil && !h.filtered.isOutline() {
		meta := h.filtered.filter.Meta()
		s.Filter.Filtered, s.Filter.AsOf = meta.Count, time.UnixMilli(meta.AsOf)
		s.Records += int(meta.Count)
		s.Bytes += int64(h.filtered.filter.M() / 8)
	}

	if c.stream != nil && c.stream.keptUntil == 0 {
		s.Node, s.Since = c.node, c.connectedAt
	}
	for _, p := range c.core.Peers() {
		s.RTT, s.Behind = p.RTT, p.Ahead
	}
	for _, name := range c.core.Voters().Names {
		age := view.Oldest
		if at := c.core.View(name); at > -1<<62 { // a lower value means never
			age = mono - at
		}
		s.Voters = append(s.Voters, VoterStatus{name, age})
	}
	return s
}

// startupGrace is how long checks may be Unknown after Open before the client logs the reason.
const startupGrace = 10 * time.Second

// statusLog tracks which state changes have been logged, so that each is logged once. It is guarded by Client.mu.
type statusLog struct {
	quietUntil    time.Duration      // Unknown checks are not logged before this time on the monotonic clock
	opened        time.Duration      // when Open was called, on the monotonic clock
	waitLogged    bool               // the log has said why Open waits
	unknownLogged bool               // the log has said that checks are Unknown
	unknownSince  time.Duration      // when that was logged, on the monotonic clock
	recovered     bool               // the client has adopted a recovered cluster's voter list; still to be logged
	refusals      map[string]refusal // by kind
}

// refusal is a connection failure that retries cannot fix until somebody changes a credential or a setting.
type refusal struct {
	addr string
	err  error
}

// explainFailure returns the most specific cause of a failed call to a node, such as a rejected certificate. It logs
// the first refusal of each kind.
func (c *Client) explainFailure(ctx context.Context, addr string, err error) error {
	if !connect.IsWireError(err) && !pki.IsRefusal(err) && ctx.Err() == nil {
		err = cmp.Or(c.conn.Refused(ctx, addr, err), err)
	}

	op, _ := errors.AsType[*net.OpError](err)
	_, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	var kind string
	switch code := connect.CodeOf(err); {
	case kindOf(err) == "incompatible":
		kind, err = "key", fmt.Errorf("%w: %w", ErrKeyChanged, err)
	case code == connect.CodePermissionDenied || code == connect.CodeUnauthenticated:
		kind = code.String()
	case unverified || pki.IsRefusal(err) || op != nil && op.Op == "remote error":
		kind = "certificate"
	default:
		return err
	}

	c.mu.Lock()
	_, known := c.logged.refusals[kind]
	c.logged.refusals[kind] = refusal{addr, err}
	c.mu.Unlock()
	if !known {
		c.log.Warn("the connection to a node is refused: this replica needs a credential of the cluster with the role "+
			"subscriber", "node", addr, "because", oneLine(err))
	}
	return err
}

// clearRefusals forgets the refusals of a node that now serves this replica; mu is held.
func (c *Client) clearRefusals(addr string) {
	maps.DeleteFunc(c.logged.refusals, func(_ string, r refusal) bool { return r.addr == addr })
}

// canAnswer reports whether the replica is complete and fresh enough to answer Active.
func (c *Client) canAnswer() bool {
	age := c.fresh.Load().Age(c.elapsed.Mono(), c.cfg.Freshness == All)
	return c.ready.Load() && (c.cfg.Freshness == Any || age <= c.cfg.MaxStaleness)
}

// logWaiting logs once why Open is still waiting for a node.
func (c *Client) logWaiting(err error) {
	c.mu.Lock()
	// explainFailure has already logged a refusal, unless only the advice log is written.
	logged := c.logged.waitLogged || len(c.logged.refusals) > 0 && c.cfg.adviceLog == c.cfg.Logger
	due := !logged && c.cfg.clock.Mono()-c.logged.opened >= c.cfg.openLogDelay
	c.logged.waitLogged = c.logged.waitLogged || due
	c.mu.Unlock()

	if due {
		c.cfg.adviceLog.Named("revokd").Warn("waiting for a revokd node",
			"addresses", strings.Join(c.cfg.Addrs, ","), "because", oneLine(err))
	}
}

// logStatus logs when checks become Unknown, with the cause, and when they recover.
func (c *Client) logStatus() {
	c.mu.Lock()
	n := &c.logged
	mono := c.cfg.clock.Mono()
	standIn := c.standIn.Load()
	canAnswer := c.canAnswer() || standIn != nil && standIn.canAnswer()
	answersAgain := canAnswer && n.unknownLogged
	becameUnknown := !canAnswer && !n.unknownLogged && mono >= n.quietUntil
	recovered := n.recovered
	outage := mono - n.unknownSince
	because := ""

	n.recovered = false
	if canAnswer {
		n.unknownLogged = false
		n.quietUntil = mono
	} else if becameUnknown {
		n.unknownLogged = true
		n.unknownSince = mono
		because = c.unknownReason()
	}
	c.mu.Unlock()

	// Log without the lock, because the application's logger may block.
	if recovered {
		c.log.Warn("the cluster has begun again, as after a recovery from a backup: this replica follows it, " +
			"and keeps the revocations that it holds")
	}
	switch {
	case answersAgain:
		c.log.Info("checks get real answers again", "after", outage.Round(time.Second).String())
	case becameUnknown:
		c.log.Warn("checks are answered Unknown, except for known revocations", "because", because)
	}
}

// unknownReason describes why checks are Unknown; mu is held.
func (c *Client) unknownReason() string {
	if c.keyMismatch {
		return "the cluster has another fingerprint key: restart this program"
	}
	if c.stream == nil {
		if kinds := slices.Sorted(maps.Keys(c.logged.refusals)); len(kinds) > 0 {
			r := c.logged.refusals[kinds[0]]
			return fmt.Sprintf("the connection to %s is refused: %s", r.addr, oneLine(r.err))
		}
		return "no node can be reached: " + oneLine(cmp.Or(c.lastError, errSilent))
	}

	_, outdated := c.outdatedPeer()
	switch stats := c.core.Stats(); {
	case !c.responsive(c.cfg.clock.Mono()):
		return c.node + " is silent"
	case stats.Behind > 0 && stats.LastRefused != nil:
		return "this replica cannot take all records: " + oneLine(stats.LastRefused)
	case stats.Behind > 0 || !c.core.Leveled():
		return "the revocations are being copied from " + c.node
	case outdated:
		return c.node + " has an earlier list of voters than this replica, and too few other nodes have it: " +
			"if the cluster was recovered with fewer nodes, restart this program"
	case c.cfg.Freshness == All:
		return c.node + " has not heard from all voters recently"
	}
	return c.node + " has not heard from a quorum recently"
}

func oneLine(err error) string { return strings.ReplaceAll(err.Error(), "\n", "; ") }
