package client

import (
	"context"
	"runtime"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/internal/shared/clock"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// Inside exposes the client's internals to a gateway or sidecar, which answers in place of a node. It is only for
// revokd's own packages, and its result may change with every release. The client must be in [Full] mode.
func Inside(c *Client) clientapi.Client { return internals{c} }

// internals implements [clientapi.Client], which keeps those methods out of the API of Client.
type internals struct{ c *Client }

// freshnessOf converts the internal form of a freshness level.
func freshnessOf(f clientapi.Freshness) Freshness {
	switch {
	case f.All:
		return All
	case f.Any:
		return Any
	}
	return Quorum
}

func (in internals) CheckAfter(
	ctx context.Context, claims *revocation.Claims, f clientapi.Freshness, after []string,
) revocation.Verdict {
	c := in.c
	o := CheckOptions{Freshness: freshnessOf(f), MaxStaleness: f.MaxStaleness, synthetic: f.Synthetic, local: true}
	if len(after) == 0 {
		return c.CheckFresh(claims, o)
	}
	v, _ := c.checkAfter(ctx, claims, o, after)
	return v
}

func (in internals) Holds(ctx context.Context, after []string) bool {
	return in.c.initialized.Load() && in.c.afterCodec.Holds(ctx, afterReplica(in), after, in.c.now.Load())
}

func (in internals) Explain(claims *revocation.Claims) (revocation.Verdict, []revocation.Step) {
	c := in.c
	if c.idle.Load() {
		c.leaveIdle()
	}
	f := c.fresh.Load() // load before the records, for the reason given in check
	h := c.data.Load()
	defer runtime.KeepAlive(h)
	v, steps := h.table.Explain(claims, c.now.Load())
	c.applyFreshness(&v, f, c.cfg.Freshness, c.cfg.MaxStaleness)
	return v, steps
}

func (in internals) Narrowed(claims *revocation.Claims) bool {
	h := in.c.data.Load()
	defer runtime.KeepAlive(h)
	return h.table.Narrowed(claims, in.c.now.Load())
}

func (in internals) Spent(claims *revocation.Claims, payload []byte) bool {
	h := in.c.data.Load()
	defer runtime.KeepAlive(h)
	return h.table.Spent(claims, payload, in.c.now.Load())
}

func (in internals) Attached(l *revocation.Lookup) revocation.Attached {
	if in.c.idle.Load() {
		in.c.leaveIdle()
	}
	h := in.c.data.Load()
	defer runtime.KeepAlive(h)
	return h.table.Attached(l, in.c.now.Load())
}

func (in internals) Write(ctx context.Context, call clientapi.Call) clientapi.Outcome {
	return in.callNodes(ctx, writeRetries, call)
}

func (in internals) Read(ctx context.Context, call clientapi.Call) clientapi.Outcome {
	return in.callNodes(ctx, readRetries, call)
}

func (in internals) callNodes(ctx context.Context, m retryPolicy, call clientapi.Call) clientapi.Outcome {
	o := callNodes(ctx, in.c, m, func(ctx context.Context, addr string, alive func()) (any, error) {
		return call(ctx, in.node(addr), alive)
	})
	end := clientapi.Outcome{Value: o.value, Err: o.err}
	if o.addr != "" {
		end.Node = in.node(o.addr)
	}
	if o.hedged {
		end.Later = laterCutoff(o.took)
	}
	return end
}

func (in internals) node(addr string) clientapi.Node {
	return clientapi.Node{Addr: addr, URL: in.c.url(addr), HTTP: in.c.http, Bare: in.c.bareTransport}
}

func (in internals) All(ctx context.Context) (all []clientapi.Node) {
	for _, addr := range in.c.cachedAddresses(ctx) {
		all = append(all, in.node(addr))
	}
	return all
}

func (in internals) Await(ctx context.Context, from clientapi.Node, at []*revokdv1.Position, after []string) error {
	c := in.c
	if len(at) == 0 && c.initialized.Load() {
		needs, _ := c.afterCodec.Read(after, c.now.Load()) // the tokens come from a node, so they are readable
		for _, p := range needs {
			at = append(at, &revokdv1.Position{Origin: uint64(p.Origin), Number: p.Number})
		}
	}
	return c.awaitWrite(ctx, Receipt{positions: at}, from.Addr)
}

func (in internals) ReadNow(ctx context.Context) error {
	ctx, cancel := clock.Within(ctx, readTimeout)
	defer cancel()
	if !in.c.freshRead(ctx) {
		return ErrUnavailable
	}
	return nil
}

// InsideFeed returns the replica's change feed, from which a sidecar tells libraries which cached verdicts to
// invalidate. Like [Inside], it is only for revokd's own packages.
func InsideFeed(c *Client) clientapi.Feed { return feed{c, c.data.Load()} }

// feed is the change feed of one table. Once the client has replaced that table, the feed reports itself stale.
type feed struct {
	c    *Client
	data *replicaData // the data when the feed was made
}

func (f feed) Changes() *revocation.Changes { return f.data.table.Changes() }

func (f feed) Holds(ctx context.Context, after []string) bool {
	return internals{f.c}.Holds(ctx, after) && f.c.data.Load() == f.data
}

func (f feed) FreshFor() time.Duration {
	c := f.c
	view := c.fresh.Load()
	if !c.ready.Load() || c.data.Load() != f.data {
		return 0
	}
	return view.Left(c.elapsed.Mono(), c.cfg.MaxStaleness)
}

func (f feed) MaxStaleness() time.Duration { return f.c.cfg.MaxStaleness }

func (f feed) Lease(claims *revocation.Claims, verdict revocation.Status) revocation.Lease {
	defer runtime.KeepAlive(f.data) // see releaseTable
	return f.data.table.Lease(claims, verdict, f.c.cfg.clock.Now().UnixMilli(), f.c.now.Load())
}
