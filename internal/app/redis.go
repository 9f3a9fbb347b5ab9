package app

import (
	"context"
	"net"

	"golang.org/x/sync/errgroup"
)

// redisValuesFile is in the directory of a node.
const redisValuesFile = "redis-values.json"

// listenRedis opens the address for clients of Redis, if there is one. The same addresses are allowed as for the API.
func (a *agent) listenRedis(ctx context.Context) (err error) {
	if addr := a.cfg.Fronts.Redis.Addr; addr != "" {
		a.redis, err = listen(ctx, redisFlag, addr, a.cfg.Dev, a.beyond(), net.DefaultResolver.LookupNetIP)
	}
	return err
}

// serve answers callers of the API and clients of Redis until ctx ends.
func (a *agent) serve(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return a.edge.Serve(ctx, a.listener) })
	if a.redis != nil {
		g.Go(func() error { return a.edge.Redis.Serve(ctx, a.redis) })
	}
	return g.Wait()
}
