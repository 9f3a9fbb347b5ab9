package client

import (
	"cmp"
	"context"
	"runtime"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clientapi"
)

// InsideHost returns what a verifier with a cache of tokens needs of a client. Like [Inside], it is only for revokd's
// own packages.
func InsideHost(c *Client) clientapi.Host { return internals{c} }

func (in internals) Summarize(claims *revocation.Claims, s revocation.Summary) revocation.Summary {
	// In Filter mode the table lacks most records, so its Bloom filter cannot clear a token.
	if h := in.c.data.Load(); h.filtered == nil && !h.placeholder {
		h.table.Summarize(claims, in.c.now.Load(), &s)
		runtime.KeepAlive(h)
	}
	return s
}

func (in internals) Inspect(claims *revocation.Claims) (revocation.Verdict, []revocation.Step) {
	_, steps := in.Explain(claims)
	return in.c.CheckFresh(claims, CheckOptions{Freshness: in.c.cfg.Freshness, synthetic: true}), steps
}

func (in internals) Clears(s revocation.Summary, want clientapi.Freshness) (v revocation.Verdict) {
	c := in.c
	if c.starting() {
		return v
	}

	f := c.fresh.Load() // load before the records, for the reason given in check
	h := c.data.Load()
	ok := h.table.Clears(&s, c.now.Load(), c.reports.sampler.Kinds())
	runtime.KeepAlive(h)
	if !ok {
		return v
	}
	v.Status = revocation.Active
	c.applyFreshness(&v, f, freshnessOf(want), cmp.Or(want.MaxStaleness, c.cfg.MaxStaleness))
	return v
}

func (in internals) Freshness() clientapi.Freshness {
	return clientapi.Freshness{All: in.c.cfg.Freshness == All, Any: in.c.cfg.Freshness == Any}
}

func (in internals) Policy() *revocation.Policy { return in.c.data.Load().table.Policy() }

func (in internals) UserClaim(issuer string) (claim string, known bool) {
	if in.c.data.Load().placeholder {
		if in.c.cfg.UserClaim == "sub" { // the nodes may have none, so the fallbacks count
			return "", true
		}
		return in.c.cfg.UserClaim, in.c.cfg.UserClaim != ""
	}
	return in.Policy().Settings(issuer).UserClaim, true
}

func (in internals) Limited(issuer string) bool {
	return !in.c.data.Load().placeholder && in.Policy().Settings(issuer).MaxTokenLifetime != revocation.Unlimited
}

func (in internals) Logger() hclog.Logger { return in.c.log }

func (in internals) AddProvider(issuer string) { in.c.reports.providers.Store(issuer, true) }

func (in internals) AdviceLogger() hclog.Logger { return in.c.cfg.adviceLog.Named("revokd") }

func (in internals) Go(run func(context.Context)) error {
	c := in.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed { // otherwise Close has not read c.stop yet
		return ErrClosed
	}

	ctx, cancel := context.WithCancel(context.Background())
	stop := c.stop
	c.stop = func() {
		cancel()
		stop()
	}
	c.goroutines.Go(func() { run(ctx) })
	return nil
}
