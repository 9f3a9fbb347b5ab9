package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
)

// The names of contenders in several tables.
const (
	revokdName = "revokd"
	redisName  = "Redis"
	natsName   = "NATS"
)

// system replicates revocations to its nodes. Each node has a subscriber in this process, which reports to seen.
type system struct {
	name string
	pids []int
	seen *sightings
	// revoke returns when the write is acknowledged. Where every node takes writes, turn selects one.
	revoke func(ctx context.Context, turn int, id string) error
	// expect tells the subscribers of an id that will be revoked. It is nil if they report all ids.
	expect func(id string) error
	// logOut logs a token out at the first node. Only revokd has it.
	logOut func(ctx context.Context, token string) error
	// timeout bounds the wait for the subscribers after the last write. Default: 30 s.
	timeout time.Duration
}

func (s *system) writeToFirstNode() {
	anywhere := s.revoke
	s.revoke = func(ctx context.Context, _ int, id string) error { return anywhere(ctx, 0, id) }
}

func (r *rig) startRevokd(ctx context.Context, count int) (*system, error) {
	nodes, err := r.startCluster(ctx, count)
	if err != nil {
		return nil, err
	}
	return r.revokdSystem(ctx, nodes)
}

// revokdSystem gives each node a Go client, which is both its subscriber and its writer.
func (r *rig) revokdSystem(ctx context.Context, nodes []*node) (*system, error) {
	s := &system{name: revokdName, seen: &sightings{nodes: len(nodes)}}
	var clients []*client.Client
	for _, n := range nodes {
		c, err := r.openClient(ctx, n)
		if err != nil {
			return nil, err
		}
		clients, s.pids = append(clients, c), append(s.pids, n.proc.Pid())
	}
	s.revoke = func(ctx context.Context, turn int, id string) error {
		return revokeByID(ctx, clients[turn%len(clients)], id)
	}
	s.logOut = func(ctx context.Context, token string) error {
		_, err := clients[0].Logout(ctx, token)
		return err
	}
	s.expect = func(id string) error {
		claims, err := revocation.ParseClaims(login{id, id, id}.payload())
		if err != nil {
			return err
		}
		for i, c := range clients {
			c.OnRevoked(claims, func(revocation.Verdict) { s.seen.saw(i, id) })
		}
		return nil
	}
	return s, nil
}

// revokeByID revokes one token at the default level, which is quorum in a cluster.
func revokeByID(ctx context.Context, c *client.Client, id string) error {
	_, err := c.Revoke(ctx, client.Match{"iss": issuer, "jti": id}, client.ExpiresAt(started.Add(lifetime)))
	return err
}

// startReplicatedRedis starts a primary, which comes first, and its replicas. All of them fsync each write.
func (r *rig) startReplicatedRedis(ctx context.Context, hosts []host) (servers []*redisServer, err error) {
	for i, h := range hosts {
		flags := slices.Concat(fsyncAlways, []string{"--repl-diskless-sync-delay", "0"})
		if i > 0 {
			flags = append(flags, "--replicaof", hosts[0].ip+" "+portOf(servers[0].addr))
		}
		s, err := r.startRedisOn(ctx, h, fmt.Sprint("redis", i+1), flags...)
		if err != nil {
			return nil, err
		}
		servers = append(servers, s)
	}
	return servers, awaitReplicas(ctx, servers)
}

// awaitReplicas returns when all servers have a key that was written to the first.
func awaitReplicas(ctx context.Context, servers []*redisServer) error {
	probe := newID()
	if err := servers[0].Set(ctx, probe, 1, lifetime).Err(); err != nil {
		return err
	}
	return until(ctx, func() error {
		for _, s := range servers {
			if err := s.Get(ctx, probe).Err(); err != nil {
				return fmt.Errorf("a replica of Redis has not caught up: %w", err)
			}
		}
		return nil
	})
}

// redisSystem subscribes to the keyspace events of a primary and of its replicas.
func (r *rig) redisSystem(ctx context.Context, hosts []host) (*system, error) {
	servers, err := r.startReplicatedRedis(ctx, hosts)
	if err != nil {
		return nil, err
	}
	s := &system{name: redisName, seen: &sightings{nodes: len(hosts)}}
	for i, server := range servers {
		s.pids = append(s.pids, server.pid())
		if err := server.ConfigSet(ctx, "notify-keyspace-events", "E$").Err(); err != nil {
			return nil, err
		}
		events := server.Subscribe(ctx, "__keyevent@0__:set")
		r.onExit(func() { _ = events.Close() })
		if _, err := events.Receive(ctx); err != nil { // the confirmation
			return nil, err
		}
		go func() {
			for {
				m, err := events.ReceiveMessage(ctx)
				if err != nil {
					return
				}
				s.seen.saw(i, m.Payload)
			}
		}()
	}
	s.revoke = func(ctx context.Context, _ int, id string) error { return servers[0].Set(ctx, id, 1, lifetime).Err() }
	return s, nil
}

// natsSystem starts a JetStream cluster with a key-value bucket on all nodes, and watches it at each node.
func (r *rig) natsSystem(ctx context.Context, count int) (*system, error) {
	addrs, err1 := freeAddrs(count)
	routes, err2 := freeAddrs(count)
	if err := errors.Join(err1, err2); err != nil {
		return nil, err
	}

	s := &system{name: natsName, seen: &sightings{nodes: count}}
	for i, addr := range addrs {
		name, others := fmt.Sprint("nats", i+1), slices.Delete(slices.Clone(routes), i, i+1)
		server, err := r.launch(ctx, filepath.Join(r.dir, name), listening(addr), "nats-server", "-a", "127.0.0.1",
			"-p", portOf(addr), "-js", "-sd", filepath.Join(r.dir, name), "-n", name, "--cluster_name", "bench",
			"--cluster", "nats://"+routes[i], "--routes", "nats://"+strings.Join(others, ",nats://"))
		if err != nil {
			return nil, err
		}
		s.pids = append(s.pids, server.pid())
	}

	// One connection to each node serves both for watching and for writing.
	var streams []nats.JetStreamContext
	for i, addr := range addrs {
		c, err := nats.Connect("nats://"+addr, nats.NoReconnect())
		if err != nil {
			return nil, err
		}
		r.onExit(c.Close)
		watcher, err := watchBucket(ctx, c, count)
		if err != nil {
			return nil, err
		}
		go func() {
			for e := range watcher.Updates() {
				if e != nil { // nil ends the initial values
					s.seen.saw(i, e.Key())
				}
			}
		}()
		js, err := c.JetStream(nats.MaxWait(patience))
		if err != nil {
			return nil, err
		}
		streams = append(streams, js)
	}

	s.revoke = func(_ context.Context, turn int, id string) error {
		_, err := streams[turn%count].Publish("$KV.revoked."+id, []byte("1")) // KeyValue.Put, with a longer timeout
		return err
	}
	return s, nil
}

func watchBucket(ctx context.Context, c *nats.Conn, replicas int) (watcher nats.KeyWatcher, err error) {
	js, err := c.JetStream(nats.MaxWait(time.Second)) // a request before the election is never answered
	if err != nil {
		return nil, err
	}
	err = until(ctx, func() error {
		kv, err := js.CreateKeyValue(&nats.KeyValueConfig{Bucket: "revoked", TTL: lifetime, Replicas: replicas})
		if err == nil {
			watcher, err = kv.WatchAll(nats.IgnoreDeletes(), nats.MetaOnly())
		}
		return err
	})
	return watcher, err
}
