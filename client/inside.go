package client

import (
	"context"
	"runtime"
	"time"

	"github.com/revokd/revokd/internal/inside"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// Inside is for revokd sidecar, which answers in place of a node. Its result may change with every release. The client
// must be in the mode [Full].
func Inside(c *Client) inside.Client { return insider{c} }

type insider struct{ c *Client }

func (in insider) CheckAfter(
	ctx context.Context, claims *revocation.Claims, f inside.Freshness, after []string,
) revocation.Verdict {
	c, o := in.c, CheckOptions{MaxStaleness: f.MaxStaleness}
	switch {
	case f.All:
		o.Freshness = All
	case f.Any:
		o.Freshness = Any
	}
	if len(after) == 0 || !c.begun.Load() {
		return c.CheckFresh(claims, o)
	}
	needs, readable := c.after.Read(after, c.now.Load())
	v, _ := c.after.Check(ctx, afterReplica(in), needs, readable, func() revocation.Verdict {
		return c.CheckFresh(claims, o)
	})
	return v
}

func (in insider) Holds(ctx context.Context, after []string) bool {
	c, r := in.c, afterReplica(in)
	if !c.begun.Load() {
		return false
	}
	needs, readable := c.after.Read(after, c.now.Load())
	return readable && (r.Holds(needs) || c.after.Wait(ctx, r, needs))
}

func (in insider) Explain(claims *revocation.Claims) (revocation.Verdict, []revocation.Step) {
	c := in.c
	f := c.fresh.Load() // before the records, as in check
	h := c.held.Load()
	defer runtime.KeepAlive(h)
	v, steps := h.table.Explain(claims, c.now.Load())
	c.judge(&v, f, c.cfg.Freshness, c.cfg.MaxStaleness)
	return v, steps
}

func (in insider) Narrowed(claims *revocation.Claims) bool {
	h := in.c.held.Load()
	defer runtime.KeepAlive(h)
	return h.table.Narrowed(claims, in.c.now.Load())
}

func (in insider) Attached(l *revocation.Lookup) revocation.Attached {
	h := in.c.held.Load()
	defer runtime.KeepAlive(h)
	return h.table.Attached(l, in.c.now.Load())
}

func (in insider) Policy() *revocation.Policy { return in.c.held.Load().table.Policy() }

func (in insider) Write(ctx context.Context, call inside.Call) inside.Outcome {
	return in.try(ctx, writing, call)
}

func (in insider) Read(ctx context.Context, call inside.Call) inside.Outcome {
	return in.try(ctx, reading, call)
}

func (in insider) try(ctx context.Context, m manner, call inside.Call) inside.Outcome {
	o := try(ctx, in.c, m, func(ctx context.Context, addr string, alive func()) (any, error) {
		return call(ctx, in.node(addr), alive)
	})
	end := inside.Outcome{Value: o.value, Err: o.err}
	if o.addr != "" {
		end.Node = in.node(o.addr)
	}
	if o.overtaken {
		end.Later = o.took.Truncate(time.Second) + time.Second
	}
	return end
}

func (in insider) node(addr string) inside.Node {
	return inside.Node{Addr: addr, URL: in.c.url(addr), HTTP: in.c.http, Bare: in.c.conn}
}

func (in insider) All(ctx context.Context) (all []inside.Node) {
	for _, addr := range in.c.known(ctx) {
		all = append(all, in.node(addr))
	}
	return all
}

func (in insider) Await(ctx context.Context, from inside.Node, at []*revokdv1.Position, after []string) error {
	c := in.c
	if len(at) == 0 && c.begun.Load() {
		needs, _ := c.after.Read(after, c.now.Load()) // a node has made the texts
		for _, p := range needs {
			at = append(at, &revokdv1.Position{Origin: uint64(p.Origin), Number: p.Number})
		}
	}
	return c.seen(ctx, Receipt{positions: at}, from.Addr)
}
