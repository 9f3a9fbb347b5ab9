package main

import (
	"context"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	rotationTable  = "Refresh token rotation with fsync: 1 node, 64 callers"
	rotateByRedis  = "revokd, Redis protocol"
	rotateByClient = "revokd, Go client"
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

// rotateLua takes the steps of a rotation, with a grace of 30 s, but verifies no signature. Its keys are those of the
// session and of the user's cutoff. Its arguments are gen, auth_time, now and the lifetime.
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
	addr, err := freeAddr()
	if err != nil {
		return err
	}
	n, err := r.startNode(ctx, "--redis-addr", addr)
	if err != nil {
		return err
	}
	c, err := r.openClient(ctx, n)
	if err != nil {
		return err
	}
	asRedis := redis.NewClient(&redis.Options{Addr: addr, PoolSize: manyCallers})
	defer asRedis.Close()
	store, err := r.startRedis(ctx, "redis", fsyncAlways...)
	if err != nil {
		return err
	}
	return r.takeTurns(ctx, rotationTable, 5, 250*time.Millisecond,
		rotating(rotateByRedis, func(s session) (any, error) {
			reply := redis.NewMapStringInterfaceCmd(ctx, "REVOKD.ROTATE", s.token())
			err := asRedis.Process(ctx, reply)
			return reply.Val()["outcome"], err
		}),
		rotating(rotateByClient, func(s session) (any, error) {
			rotation, err := c.Rotate(ctx, s.token())
			return rotation.Outcome, err
		}),
		rotating(redisName, func(s session) (any, error) {
			reply, err := rotateLua.Run(ctx, store, []string{"session:" + s.id, "cutoff:" + s.id},
				s.gen, started.Unix(), time.Now().Unix(), int(lifetime.Seconds())).Slice()
			if err != nil {
				return nil, err
			}
			return reply[0], nil
		}))
}

// rotating gives each caller 100 sessions, which it renews in turn.
func rotating(name string, rotate func(session) (outcome any, err error)) contender {
	var sessions [manyCallers][100]session
	var calls [manyCallers]int
	return contender{name, closedLoop(manyCallers, func(caller int) error {
		s := &sessions[caller][calls[caller]%len(sessions[caller])]
		calls[caller]++
		if s.id == "" {
			s.id = newID()
		}
		outcome, err := rotate(*s)
		if err == nil && outcome != "rotated" {
			err = fmt.Errorf("generation %d: the outcome is %v", s.gen, outcome)
		}
		s.gen++
		return err
	})}
}
