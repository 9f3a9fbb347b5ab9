package main

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"
)

// rotationRivals take the steps of Rotate in one round trip, with a grace of 30 s.
var rotationRivals = []struct {
	name  string
	start func(ctx context.Context, dir string) (*server, error)
	open  func(ctx context.Context, s *server) (rotator, error)
}{
	{"redis", func(ctx context.Context, dir string) (*server, error) {
		return startRedis(ctx, dir, nil,
			"--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0")
	}, redisRotator},
	{"postgresql", startPostgres, postgresRotator},
}

// rotateLua has the keys of the session and of the user's cutoff, and the arguments gen, auth_time, now and the
// lifetime.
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

func redisRotator(ctx context.Context, s *server) (rotator, error) {
	c := redis.NewClient(&redis.Options{Addr: s.addr, PoolSize: rotateCallers})
	return rotator{rotateRedis, 1, func(_ int, tokens []refreshToken) error {
		t := tokens[0]
		reply, err := rotateLua.Run(ctx, c, []string{"session:" + t.session, "cutoff:" + t.session},
			t.gen, started.Unix(), time.Now().Unix(), int(lifetime.Seconds())).Slice()
		if err != nil {
			return err
		}
		return t.spent(reply[0].(string), int(reply[1].(int64)))
	}}, nil
}

const rotateSQL = `
CREATE TABLE sessions (sid text PRIMARY KEY, gen int NOT NULL, at timestamptz NOT NULL, ended bool NOT NULL DEFAULT false);
CREATE TABLE cutoffs (sub text PRIMARY KEY, at bigint NOT NULL);
CREATE FUNCTION rotate(session text, who text, shown int, login bigint, OUT outcome text, OUT next int) AS $$
DECLARE mark sessions;
BEGIN
  outcome := 'revoked'; next := 0;
  IF EXISTS (SELECT FROM cutoffs WHERE sub = who AND login < at) THEN RETURN; END IF;
  INSERT INTO sessions AS s VALUES (session, shown + 1, now())
    ON CONFLICT (sid) DO UPDATE SET gen = shown + 1, at = now() WHERE shown >= s.gen AND NOT s.ended;
  IF FOUND THEN outcome := 'rotated'; next := shown + 1; RETURN; END IF;
  SELECT * INTO mark FROM sessions WHERE sid = session;
  IF mark.ended THEN RETURN; END IF;
  IF shown = mark.gen - 1 AND now() - mark.at <= '30 s' THEN outcome := 'repeated'; next := mark.gen; RETURN; END IF;
  UPDATE sessions SET ended = true WHERE sid = session;
  outcome := 'reused';
END $$ LANGUAGE plpgsql`

func postgresRotator(ctx context.Context, s *server) (rotator, error) {
	pool, err := postgresPool(ctx, s, rotateCallers)
	if err != nil {
		return rotator{}, err
	}
	context.AfterFunc(ctx, pool.Close)
	_, err = pool.Exec(ctx, rotateSQL)
	return rotator{rotatePostgres, 1, func(_ int, tokens []refreshToken) error {
		t, outcome, next := tokens[0], "", 0
		row := pool.QueryRow(ctx, "SELECT * FROM rotate($1, $1, $2, $3)", t.session, t.gen, started.Unix())
		if err := row.Scan(&outcome, &next); err != nil {
			return err
		}
		return t.spent(outcome, next)
	}}, err
}
