package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/revokd/revokd/internal/revocation"
)

const (
	checkByRedis = "revokd, `REVOKD.CHECK` with go-redis"
	checkByJSON  = "revokd, JSON with net/http"
	jwtAndMGet   = "golang-jwt, then `MGET` with go-redis"
)

func existsTable(callers int) string {
	return "`EXISTS` of a token's id with go-redis, " + counted(callers, "caller")
}

func remoteTable(callers int) string {
	return "A check of a whole token over the network, " + counted(callers, "caller")
}

// remoteCheck asks a server about a token, or about the id of one.
type remoteCheck struct {
	name    string
	pid     int // of the server
	revoked func(string) (bool, error)
}

// measureRemote asks a node and Redis with the same client: for an id, and for all that a token needs.
func measureRemote(ctx context.Context, r *rig) error {
	asRedis, flags, err := r.redisPort()
	if err != nil {
		return err
	}
	n, store, err := r.startDenylists(ctx, flags...)
	if err != nil {
		return err
	}
	mget, err := r.redisStores(ctx, store.addr, len(shapes), plainRedis)
	if err != nil {
		return err
	}

	byID := []remoteCheck{
		{revokdName, n.proc.Pid(), exists(ctx, asRedis)},
		{redisName, store.pid(), exists(ctx, store.Client)},
	}
	byToken := []remoteCheck{
		{checkByRedis, n.proc.Pid(), func(token string) (bool, error) {
			reply := redis.NewMapStringInterfaceCmd(ctx, "REVOKD.CHECK", token)
			err := asRedis.Process(ctx, reply)
			return reply.Val()["verdict"] != "active", err
		}},
		{jwtAndMGet, store.pid(), func(token string) (bool, error) {
			claims, err := verify(token)
			return err == nil && mget[0].check(claims.probe()) != revocation.Active, err
		}},
		{checkByJSON, n.proc.Pid(), func(token string) (bool, error) {
			var answer struct{ Verdict string }
			err := n.call("RevocationService/Check", map[string]string{"token": token}, &answer)
			return answer.Verdict != "VERDICT_ACTIVE", err
		}},
	}

	revoked := revokedLogin(0, 1)
	for _, callers := range []int{manyCallers, 1} {
		if err := errors.Join(
			r.compareRemote(ctx, existsTable(callers), callers, revoked[tokenShape], repeating(newID), byID),
			r.compareRemote(ctx, remoteTable(callers), callers, revoked.token(), repeating(newToken), byToken),
		); err != nil {
			return err
		}
	}
	return r.compareRemote(ctx, remoteTable(1)+newSuffix, 1, revoked.token(), newToken, byToken)
}

func exists(ctx context.Context, c *redis.Client) func(id string) (bool, error) {
	return func(id string) (bool, error) {
		found, err := c.Exists(ctx, id).Result()
		return found > 0, err
	}
}

// repeating returns a function that picks one of 1 000 values.
func repeating(newValue func() string) func() string {
	values := make([]string, 1000)
	for i := range values {
		values[i] = newValue()
	}
	return func() string { return values[rand.IntN(len(values))] }
}

// compareRemote times checks of good values, after each contender has rejected the bad one.
func (r *rig) compareRemote(
	ctx context.Context, table string, callers int, bad string, good func() string, checks []remoteCheck,
) error {
	var list []contender
	for _, c := range checks {
		if revoked, err := c.revoked(bad); err != nil || !revoked {
			return errors.Join(fmt.Errorf("%s does not reject a revoked token", c.name), err)
		}
		list = append(list, contender{c.name, withCPU(c.pid, closedLoop(callers, func(int) error {
			revoked, err := c.revoked(good())
			if err == nil && revoked {
				return errNotActive
			}
			return err
		}))})
	}
	return r.takeTurns(ctx, table, 9, 80*time.Millisecond, list...)
}
