package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/revokd/revokd/internal/revocation"
)

const (
	rueidisName = "rueidis with its cache"
	goRedisName = "go-redis with its cache"
	pubSubName  = "a map that follows Redis by pub/sub"
)

// denylist is a way in which a Go service reads its revocations from Redis.
type denylist struct {
	name   string
	scheme string // of the URL that asks an application for it
	// open returns a check of the first kinds ids of a token. The client ends with ctx.
	open func(ctx context.Context, addr string, kinds int) (checkFunc, error)
}

var (
	plainRedis = denylist{redisName, "redis", openPlainRedis}
	denylists  = []denylist{
		{pubSubName, "pubsub", openPubSub},
		{rueidisName, "rueidis", openRueidis},
		{goRedisName, "go-redis", openGoRedis},
		plainRedis,
	}
)

// redisStores opens denylists for the rest of the scope.
func (r *rig) redisStores(ctx context.Context, addr string, kinds int, list ...denylist) (stores []store, err error) {
	ctx, cancel := context.WithCancel(ctx)
	r.onExit(cancel)
	for _, d := range list {
		check, err := d.open(ctx, addr, kinds)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", d.name, err)
		}
		stores = append(stores, store{name: d.name, check: check})
	}
	return stores, nil
}

// statusBy returns the verdict of the value that Redis has for the token's id of a shape.
func (p *probe) statusBy(shape int, value string) revocation.Status {
	before, err := strconv.Atoi(value)
	if err != nil {
		return revocation.Unknown
	}
	return statusOf(shape != userShape || int(p.iat) < before)
}

func openPlainRedis(ctx context.Context, addr string, kinds int) (checkFunc, error) {
	return checkByMGet(ctx, &redis.Options{Addr: addr, PoolSize: manyCallers}, kinds), nil
}

// openGoRedis gives the cache as much memory as rueidis has. By default it would not hold all active tokens.
func openGoRedis(ctx context.Context, addr string, kinds int) (checkFunc, error) {
	cache := &redis.ClientSideCacheConfig{MaxMemoryBytes: rueidis.DefaultCacheBytes}
	return checkByMGet(ctx, &redis.Options{Addr: addr, ClientSideCacheConfig: cache}, kinds), nil
}

// checkByMGet asks for all ids in one MGET, because EXISTS would not return a user's cutoff.
func checkByMGet(ctx context.Context, options *redis.Options, kinds int) checkFunc {
	c := redis.NewClient(options)
	context.AfterFunc(ctx, func() { _ = c.Close() })

	return func(p *probe) revocation.Status {
		values, err := c.MGet(ctx, p.ids[:kinds]...).Result()
		if err != nil {
			return revocation.Unknown
		}
		status := revocation.Active
		for shape, value := range values {
			if text, found := value.(string); found && status == revocation.Active {
				status = p.statusBy(shape, text)
			}
		}
		return status
	}
}

// openRueidis caches an answer for the life of a token, unless Redis invalidates it.
func openRueidis(ctx context.Context, addr string, kinds int) (checkFunc, error) {
	c, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{addr}, ForceSingleClient: true})
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, c.Close)

	return func(p *probe) revocation.Status {
		values, err := c.DoCache(ctx, c.B().Mget().Key(p.ids[:kinds]...).Cache(), time.Hour).ToArray()
		if err != nil {
			return revocation.Unknown
		}
		status := revocation.Active
		for shape := range values {
			if !values[shape].IsNil() && status == revocation.Active {
				text, _ := values[shape].ToString() // an empty one gives Unknown
				status = p.statusBy(shape, text)
			}
		}
		return status
	}, nil
}
