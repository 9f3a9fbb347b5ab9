package main

import (
	"context"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	rotationTable  = "Refresh token rotation with fsync: 1 node, 64 callers"
	rotateByRedis  = "revokd, `REVOKD.ROTATE` with go-redis"
	rotateByClient = "revokd, Go client over HTTP"
	rotateByLua    = "golang-jwt, then a Lua script with go-redis"
)

// session is at the generation of its newest refresh token.
type session struct {
	id  string // it also names the user
	gen int
}

func (s session) token() string {
	return sign(fmt.Appendf(nil, `{"iss":%q,"sub":%q,"sid":%[2]q,"gen":%d,"auth_time":%d,"iat":%[4]d,"exp":%d}`,
		issuer, s.id, s.gen, started.Unix(), started.Unix()+3600))
}

// rotateLua takes the steps of a rotation, with a grace of 30 s. Its keys are those of the session and of the
// user's cutoff. Its arguments are gen, auth_time, now and the lifetime.
var rotateLua = redis.NewScript(`
local gen, login, now = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3])
local mark = redis.call('HMGET', KEYS[1], 'gen', 'at', 'ended')
if mark[3] or login < tonumber(redis.call('GET', KEYS[2]) or 0) then return {'revoked', 0} end
local newest = tonumber(mark[1] or 0)
if gen >= newest then
  redis.call('HSET', KEYS[1], 'gen', gen + 1, 'at', now)
  redis.call('EXPIRE', KEYS[1], ARGV[4])
  return {'rotated', gen + 1}
end
if gen == newest - 1 and now - tonumber(mark[2]) <= 30 then return {'repeated', newest} end
redis.call('HSET', KEYS[1], 'ended', 1)
return {'reused', 0}`)

func measureRotations(ctx context.Context, r *rig) error {
	asRedis, flags, err := r.redisPort()
	if err != nil {
		return err
	}
	n, err := r.startNode(ctx, flags...)
	if err != nil {
		return err
	}
	c, err := r.openClient(ctx, n)
	if err != nil {
		return err
	}
	store, err := r.startRedis(ctx, "redis", fsyncAlways...)
	if err != nil {
		return err
	}

	return r.takeTurns(ctx, rotationTable, 7, 250*time.Millisecond,
		rotating(rotateByRedis, n.proc.Pid(), func(token string) (any, error) {
			reply := redis.NewMapStringInterfaceCmd(ctx, "REVOKD.ROTATE", token)
			err := asRedis.Process(ctx, reply)
			return reply.Val()["outcome"], err
		}),
		rotating(rotateByClient, n.proc.Pid(), func(token string) (any, error) {
			rotation, err := c.Rotate(ctx, token)
			return rotation.Outcome, err
		}),
		rotating(rotateByLua, store.pid(), func(token string) (any, error) {
			claims, err := verify(token)
			if err != nil {
				return nil, err
			}
			reply, err := rotateLua.Run(ctx, store, []string{"session:" + claims.Session, "cutoff:" + claims.Subject},
				claims.Generation, claims.AuthTime, time.Now().Unix(), int(lifetime.Seconds())).Slice()
			if err != nil {
				return nil, err
			}
			return reply[0], nil
		}))
}

// rotating gives each caller 100 sessions, which it renews in turn.
func rotating(name string, server int, rotate func(token string) (outcome any, err error)) contender {
	var sessions [manyCallers][100]session
	var calls [manyCallers]int
	return contender{name, withCPU(server, closedLoop(manyCallers, func(caller int) error {
		s := &sessions[caller][calls[caller]%len(sessions[caller])]
		calls[caller]++
		if s.id == "" {
			s.id = newID()
		}
		outcome, err := rotate(s.token())
		if err == nil && outcome != "rotated" {
			err = fmt.Errorf("generation %d: the outcome is %v", s.gen, outcome)
		}
		s.gen++
		return err
	}))}
}
