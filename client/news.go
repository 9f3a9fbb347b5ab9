package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/pki"
)

// startingTime is how long checks may be Unknown after a start before the log gives the reason.
const startingTime = 10 * time.Second

// news is what the log has said about the state of the client, so that it says each thing once. It is under Client.mu.
type news struct {
	due       time.Duration      // from this time on the monotonic clock, the lack of answers is reported
	lost      bool               // the log has said that checks are Unknown
	since     time.Duration      // when it said so
	recovered bool               // the client has gone over to an earlier list of voters, and the log has not said so
	refusals  map[string]refusal // by kind
}

// refusal is a failure that no further attempt mends until somebody changes a credential or a setting.
type refusal struct {
	addr string
	err  error
}

// failed finds the cause of a failed call to a node, and returns it. It logs the first refusal of each kind.
func (c *Client) failed(ctx context.Context, addr string, err error) error {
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
	_, known := c.news.refusals[kind]
	c.news.refusals[kind] = refusal{addr, err}
	c.mu.Unlock()
	if !known {
		c.log.Warn("the connection to a node is refused: this replica needs a credential of the cluster with the role "+
			"subscriber", "node", addr, "because", oneLine(err))
	}
	return err
}

// accepted forgets the refusals of a node that serves this replica now; mu is held.
func (c *Client) accepted(addr string) {
	maps.DeleteFunc(c.news.refusals, func(_ string, r refusal) bool { return r.addr == addr })
}

// answers reports whether checks with the configured freshness get real answers.
func (c *Client) answers() bool {
	age := c.fresh.Load().Age(c.elapsed.Mono(), c.cfg.Freshness == All)
	return c.ready.Load() && (c.cfg.Freshness == Any || age <= c.cfg.MaxStaleness)
}

// tell logs when checks become Unknown, with the cause, and when they get real answers again.
func (c *Client) tell() {
	c.mu.Lock()
	n, mono, answers := &c.news, c.cfg.clock.Mono(), c.answers()
	back, lost, recovered := answers && n.lost, !answers && !n.lost && mono >= n.due, n.recovered
	after, because := mono-n.since, ""
	if n.recovered = false; answers {
		n.lost, n.due = false, mono
	} else if lost {
		n.lost, n.since, because = true, mono, c.obstacle()
	}
	c.mu.Unlock()
	if recovered {
		c.log.Warn("the cluster has begun again, as after a recovery from a backup: this replica follows it, and keeps " +
			"the revocations that it holds")
	}
	switch {
	case back:
		c.log.Info("checks get real answers again", "after", after.Round(time.Second).String())
	case lost:
		c.log.Warn("checks are answered Unknown, except for known revocations", "because", because)
	}
}

// obstacle says why checks get no real answers; mu is held.
func (c *Client) obstacle() string {
	if c.otherKey {
		return "the cluster has another fingerprint key: restart this program"
	}
	if c.stream == nil {
		if kinds := slices.Sorted(maps.Keys(c.news.refusals)); len(kinds) > 0 {
			r := c.news.refusals[kinds[0]]
			return fmt.Sprintf("the connection to %s is refused: %s", r.addr, oneLine(r.err))
		}
		return "no node can be reached: " + oneLine(cmp.Or(c.lastError, errSilent))
	}
	_, outranked := c.outranked()
	switch stats := c.core.Stats(); {
	case !c.lively(c.cfg.clock.Mono()):
		return c.node + " is silent"
	case stats.Behind > 0 && stats.LastRefused != nil:
		return "this replica cannot take all records: " + oneLine(stats.LastRefused)
	case stats.Behind > 0 || !c.core.Leveled():
		return "the revocations are being copied from " + c.node
	case outranked:
		return c.node + " has an earlier list of voters than this replica, and too few other nodes have it: " +
			"if the cluster was recovered with fewer nodes, restart this program"
	case c.cfg.Freshness == All:
		return c.node + " has no fresh view of all voters"
	}
	return c.node + " has no fresh view of a majority of the voters"
}

func oneLine(err error) string { return strings.ReplaceAll(err.Error(), "\n", "; ") }
