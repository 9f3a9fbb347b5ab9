package client

import (
	"context"
	"runtime"
	"time"

	"github.com/revokd/revokd/internal/inside"
	"github.com/revokd/revokd/revocation"
)

// InsideFeed is like [Inside], for the libraries that ask a sidecar.
func InsideFeed(c *Client) inside.Feed { return feed{c, c.held.Load()} }

// feed stays with one table. It promises nothing once the client has another one.
type feed struct {
	c *Client
	h *held
}

func (f feed) Changes() *revocation.Changes { return f.h.table.Changes() }

func (f feed) Holds(ctx context.Context, after []string) bool {
	return insider{f.c}.Holds(ctx, after) && f.c.held.Load() == f.h
}

func (f feed) FreshFor() time.Duration {
	c := f.c
	view := c.fresh.Load()
	if !c.ready.Load() || c.held.Load() != f.h {
		return 0
	}
	return view.Left(c.elapsed.Mono(), c.cfg.MaxStaleness)
}

func (f feed) Lease(claims *revocation.Claims, verdict revocation.Status) revocation.Lease {
	defer runtime.KeepAlive(f.h) // see letGo
	return f.h.table.Lease(claims, verdict, f.c.cfg.clock.Now().UnixMilli(), f.c.now.Load())
}
