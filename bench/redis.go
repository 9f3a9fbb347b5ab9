package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"github.com/redis/go-redis/v9"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// The tables of the scenario, by which its goals find them. The rows are a server and a command.
const (
	redisAlone  = "redis/1"
	redisMany   = "redis/64"
	redisPiped  = "redis/pipeline"
	redisWrites = "redis/writes"

	ofRedis, ofRevokd = "Redis ", "revokd "
)

// keyPrefix is that of the keys, as applications write it.
const keyPrefix = "blacklist:"

// runRedis sends the commands of a denylist to Redis and to a node that speaks its protocol, by the same client.
func runRedis(ctx context.Context, r *Result, o options) error {
	n, rounds, slot := 1_000_000, 9, 150*time.Millisecond // short turns, so that neighbours disturb both alike
	if o.quick {
		n, rounds, slot = 10_000, 1, 100*time.Millisecond
	}
	dir, err := os.MkdirTemp("", "revokd-bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	port, err := freePort()
	if err != nil {
		return err
	}
	addr := "127.0.0.1:" + strconv.Itoa(port)
	agents, err := filled(ctx, o.program, dir, n, "--redis-addr", addr)
	if err != nil {
		return err
	}
	defer agents.stop()
	own := redisPeer(ofRevokd, addr, addr)
	defer own.close()
	if own.tokens, err = mint(ctx, agents, 1000); err != nil {
		return err
	}
	peers := []*denylistPeer{own}
	servers, err := denylistServers(ctx, dir, n)
	defer stopAll(servers)
	switch {
	case errors.Is(err, errMissing):
		r.absent("Redis", err)
	case err != nil:
		return err
	default:
		other := redisPeer(ofRedis, servers[0].addr, servers[1].addr)
		defer other.close()
		peers = append(peers, other)
	}
	return askDenylists(ctx, r, peers, newProbes(n, 0.01, time.Now()), n, rounds, slot)
}

// denylistServers starts a Redis that holds the keys and one that syncs each write, because the first would read slower if it had to do that too.
func denylistServers(ctx context.Context, dir string, n int) (list []*server, err error) {
	for i, args := range [][]string{nil, {"--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0"}} {
		own := filepath.Join(dir, fmt.Sprint("redis", i))
		if err := os.Mkdir(own, 0o755); err != nil {
			return list, err
		}
		s, err := startRedis(ctx, own, nil, args...)
		if err != nil {
			return list, err
		}
		list = append(list, s)
	}
	seconds := strconv.Itoa(int(lifetime.Seconds()))
	return list, pipeline(list[0], 0, n, func(b []byte, i int) []byte {
		k := keyPrefix + key(i)
		return fmt.Appendf(b, "*5\r\n$3\r\nSET\r\n$%d\r\n%s\r\n$1\r\n1\r\n$2\r\nEX\r\n$%d\r\n%s\r\n", len(k), k, len(seconds), seconds)
	}, len("+OK\r\n"))
}

// mint returns tokens that a node has signed for tests.
func mint(ctx context.Context, c *cluster, n int) ([]string, error) {
	api := revokdv1connect.NewDevServiceClient(c.client, "http://127.0.0.1:"+c.nodes[0].port)
	list := make([]string, n)
	for i := range list {
		res, err := api.MintToken(ctx, connect.NewRequest(&revokdv1.MintTokenRequest{Sub: fmt.Sprint("user-", i)}))
		if err != nil {
			return nil, err
		}
		list[i] = res.Msg.GetToken()
	}
	return list, nil
}

// denylistPeer is a server that speaks the protocol of Redis.
type denylistPeer struct {
	name          string
	reads, writes *redis.Client
	tokens        []string // that it can check; nil: it cannot
}

func redisPeer(name, reads, writes string) *denylistPeer {
	client := func(addr string) *redis.Client { return redis.NewClient(&redis.Options{Addr: addr, PoolSize: 64}) }
	return &denylistPeer{name: name, reads: client(reads), writes: client(writes)}
}

func (d *denylistPeer) close() {
	_ = d.reads.Close() // nothing is left to lose
	_ = d.writes.Close()
}

// questions are the commands that read one key, and that which checks a whole token.
func (d *denylistPeer) questions(ctx context.Context, p *probes, keys []string) []caller {
	list := []caller{
		{d.name + "EXISTS", 0, func(worker, i int) error {
			i = (worker*7919 + i) & probeMask
			n, err := d.reads.Exists(ctx, keys[i]).Result()
			return rightly(n == 1, p.want[i], err)
		}},
		{d.name + "GET", 0, func(worker, i int) error {
			i = (worker*7919 + i) & probeMask
			value, err := d.reads.Get(ctx, keys[i]).Result()
			if errors.Is(err, redis.Nil) {
				err = nil
			}
			return rightly(value == "1", p.want[i], err)
		}},
	}
	if d.tokens != nil {
		list = append(list, caller{d.name + "REVOKD.CHECK of a token", 0, func(worker, i int) error {
			answer, err := d.reads.Do(ctx, "REVOKD.CHECK", d.tokens[(worker*7919+i)%len(d.tokens)]).Result()
			verdict, _ := answer.(map[any]any)
			return rightly(verdict["verdict"] != "active", false, err)
		}})
	}
	return list
}

// rightly returns an error unless a server has answered what it holds.
func rightly(found, want bool, err error) error {
	if err == nil && found != want {
		err = fmt.Errorf("found %t, want %t", found, want)
	}
	return err
}

// piped asks for 100 keys at once.
func (d *denylistPeer) piped(ctx context.Context, p *probes, keys []string) caller {
	return caller{d.name + "EXISTS", 100, func(worker, i int) error {
		first := worker*7919 + i*100
		answers, err := d.reads.Pipelined(ctx, func(pipe redis.Pipeliner) error {
			for j := range 100 {
				pipe.Exists(ctx, keys[(first+j)&probeMask])
			}
			return nil
		})
		for j, a := range answers {
			if err == nil {
				err = rightly(a.(*redis.IntCmd).Val() == 1, p.want[(first+j)&probeMask], nil)
			}
		}
		return err
	}}
}

func askDenylists(ctx context.Context, r *Result, peers []*denylistPeer, p *probes, n, rounds int, slot time.Duration) error {
	r.note("Redis and revokd answer the same client, go-redis, with RESP3. All processes share all cores. Keys are %s and a UUID.", keyPrefix)
	r.note("A write is acknowledged after fsync: Redis with appendfsync always. A token for REVOKD.CHECK was seen before.")
	keys := make([]string, len(p.keys))
	for i, k := range p.keys {
		keys[i] = keyPrefix + k
	}
	var next atomic.Int64
	next.Store(absentFrom + probeMask + 1)
	var reads, pipes, writes []caller
	for _, d := range peers {
		reads, pipes = append(reads, d.questions(ctx, p, keys)...), append(pipes, d.piped(ctx, p, keys))
		writes = append(writes, caller{d.name + "SET EX", 0, func(int, int) error { return d.writes.Set(ctx, keyPrefix+key(int(next.Add(1))), 1, lifetime).Err() }})
	}
	progress("%d rounds", rounds)
	for round := range rounds + 1 {
		for _, t := range []struct {
			id, title string
			callers   int
			list      []caller
			reference string
		}{
			{redisAlone, "one caller, one key after the other", 1, reads, "GET"},
			{redisMany, "64 callers at once", 64, reads, "GET"},
			{redisPiped, "8 callers, pipelines of 100", 8, pipes, "EXISTS"},
			{redisWrites, "64 callers revoke, acknowledged on disk", 64, writes, "SET EX"},
		} {
			r.table(Table{ID: t.id, Title: fmt.Sprintf("%s keys, %s", size(n), t.title), Reference: ofRedis + t.reference, Ratio: "keys", Higher: true})
			for _, c := range t.list {
				if err := ctx.Err(); err != nil {
					return err
				}
				d := slot
				if round == 0 { // it warms up
					d /= 4
				}
				m := closedLoop(d, t.callers, c.call)
				if m.failed > 0 {
					r.fail(fmt.Sprintf("%s, %s, %d calls", t.title, c.name, m.failed), m.err)
					continue
				}
				if round > 0 {
					r.quantiles(t.id, c.name, "us", m.latency, nil)
					r.add(t.id, c.name, "keys", "/s", m.reached*float64(max(1, c.batch)), nil)
				}
			}
		}
	}
	return nil
}
