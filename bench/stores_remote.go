package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/bradfitz/gomemcache/memcache"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
)

// redisSubjects ask a Redis that is filled.
func redisSubjects(ctx context.Context, s *server) (list []*subject, err error) {
	tcp := redis.NewClient(&redis.Options{Addr: s.addr, PoolSize: 64})
	unix := redis.NewClient(&redis.Options{Network: "unix", Addr: s.sock, PoolSize: 64})
	exists := func(c *redis.Client) func(p *probes, _ int) question {
		return func(p *probes, _ int) question {
			return func(i int) bool {
				i &= probeMask
				n, err := c.Exists(ctx, p.keys[i]).Result()
				return err == nil && (n == 1) == p.want[i]
			}
		}
	}
	list = append(list,
		&subject{
			name: "Redis EXISTS, go-redis, TCP", remote: true, ask: exists(tcp), close: func() { _ = tcp.Close() }, put: redisPutter(ctx, s),
		},
		&subject{name: "Redis EXISTS, go-redis, Unix socket", remote: true, ask: exists(unix), close: func() { _ = unix.Close() }},
		&subject{
			name: "Redis EXISTS, go-redis, pipeline of 100", remote: true, batch: 100,
			ask: func(p *probes, _ int) question {
				return func(i int) bool {
					first := i * 100 & probeMask
					answers, err := tcp.Pipelined(ctx, func(pipe redis.Pipeliner) error {
						for j := range 100 {
							pipe.Exists(ctx, p.keys[(first+j)&probeMask])
						}
						return nil
					})
					if err != nil {
						return false
					}
					for j, a := range answers {
						if (a.(*redis.IntCmd).Val() == 1) != p.want[(first+j)&probeMask] {
							return false
						}
					}
					return true
				}
			},
		})
	r, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{s.addr}})
	if err != nil {
		return list, err
	}
	get := func(k string, cached bool) (found bool, err error) {
		var answer rueidis.RedisResult
		if cached {
			answer = r.DoCache(ctx, r.B().Get().Key(k).Cache(), time.Hour)
		} else {
			answer = r.Do(ctx, r.B().Get().Key(k).Build())
		}
		if err := answer.Error(); err != nil && !rueidis.IsRedisNil(err) {
			return false, err
		}
		return !rueidis.IsRedisNil(answer.Error()), nil
	}
	asks := func(cached bool) func(p *probes, _ int) question {
		return func(p *probes, _ int) question {
			const few = 1<<10 - 1 // keys, all of them seen: the best that a cache can do
			for i := range few + 1 {
				if !cached {
					break
				}
				_, _ = get(p.keys[i], true) // who asks again sees the error
			}
			return func(i int) bool {
				i &= probeMask
				if cached {
					i &= few
				}
				found, err := get(p.keys[i], cached)
				return err == nil && found == p.want[i]
			}
		}
	}
	var fresh atomic.Int64
	list = append(list,
		&subject{name: "Redis GET, rueidis", remote: true, ask: asks(false), close: r.Close},
		&subject{name: "Redis GET, rueidis client cache, token seen before", ask: asks(true)},
		&subject{name: newToken, remote: true, missesOnly: true, ask: func(*probes, int) question {
			return func(int) bool {
				found, err := get(key(2*absentFrom+int(fresh.Add(1))), true)
				return err == nil && !found
			}
		}})
	return list, nil
}

func memcachedSubject(s *server) *subject {
	c := memcache.New(s.addr)
	c.MaxIdleConns = 64
	return &subject{
		name: "memcached GET, gomemcache", remote: true, close: func() { _ = c.Close() },
		ask: func(p *probes, _ int) question {
			return func(i int) bool {
				i &= probeMask
				_, err := c.Get(p.keys[i])
				return (err == nil) == p.want[i] && (err == nil || errors.Is(err, memcache.ErrCacheMiss))
			}
		},
	}
}

const revokedTable = "CREATE TABLE IF NOT EXISTS revoked (id text, expires_at timestamptz NOT NULL)"

// fillPostgres makes the table with its primary key.
func fillPostgres(ctx context.Context, pool *pgxpool.Pool, n int) error {
	if _, err := pool.Exec(ctx, "DROP TABLE IF EXISTS revoked"); err != nil {
		return err
	}
	if _, err := pool.Exec(ctx, revokedTable); err != nil {
		return err
	}
	at := time.Now().Add(lifetime)
	if _, err := pool.CopyFrom(ctx, pgx.Identifier{"revoked"}, []string{"id", "expires_at"}, pgx.CopyFromSlice(n, func(i int) ([]any, error) { return []any{key(i), at}, nil })); err != nil {
		return err
	}
	for _, statement := range []string{"ALTER TABLE revoked ADD PRIMARY KEY (id)", "VACUUM ANALYZE revoked", "CHECKPOINT"} {
		if _, err := pool.Exec(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}

func postgresPool(ctx context.Context, s *server, conns int) (*pgxpool.Pool, error) {
	cfg, err := pgxpool.ParseConfig(fmt.Sprintf("host=%s port=%s user=bench dbname=postgres sslmode=disable", s.sock, s.addr[len("127.0.0.1:"):]))
	if err != nil {
		return nil, err
	}
	cfg.MaxConns = int32(conns)
	return pgxpool.NewWithConfig(ctx, cfg)
}

func postgresSubject(ctx context.Context, pool *pgxpool.Pool) *subject {
	return &subject{
		name: "PostgreSQL primary key, pgx, Unix socket", remote: true, close: pool.Close,
		ask: func(p *probes, _ int) question {
			return func(i int) bool {
				i &= probeMask
				var one int
				err := pool.QueryRow(ctx, "SELECT 1 FROM revoked WHERE id = $1 AND expires_at > now()", p.keys[i]).Scan(&one)
				return (err == nil) == p.want[i] && (err == nil || errors.Is(err, pgx.ErrNoRows))
			}
		},
	}
}

// redisPutter sets keys that live a second, a hundred in a pipeline.
func redisPutter(ctx context.Context, s *server) func(i int) {
	c := redis.NewClient(&redis.Options{Addr: s.addr})
	var keys []string
	return func(i int) {
		keys = append(keys, key(i))
		if len(keys) < 100 {
			return
		}
		_, err := c.Pipelined(ctx, func(p redis.Pipeliner) error {
			for _, k := range keys {
				p.Set(ctx, k, 1, time.Second)
			}
			return nil
		})
		if err != nil && ctx.Err() == nil {
			panic(err) // it is on this machine and was there a moment ago
		}
		keys = keys[:0]
	}
}
