package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"path/filepath"

	"github.com/redis/go-redis/v9"
)

// fsyncAlways makes Redis fsync before it answers, as a node does.
var fsyncAlways = []string{"--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0"}

// redisServer is a process of Redis, with a client.
type redisServer struct {
	*server
	*redis.Client
	addr string
}

// startRedis starts Redis, without persistence unless flags ask for it. A name that was used before has its files.
func (r *rig) startRedis(ctx context.Context, name string, flags ...string) (*redisServer, error) {
	return r.startRedisOn(ctx, loopback, name, flags...)
}

func (r *rig) startRedisOn(ctx context.Context, h host, name string, flags ...string) (*redisServer, error) {
	addr, err := freeAddr()
	if err != nil {
		return nil, err
	}
	addr = net.JoinHostPort(h.ip, portOf(addr))
	loaded := func() error { // it accepts connections while it loads its snapshot
		c, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		defer c.Close()
		return ping(c)
	}
	args := h.command("redis-server", "--bind", h.ip, "--port", portOf(addr), "--save", "", "--protected-mode", "no")
	args = r.slowDisk.command(redisName, append(args, flags...))
	s, err := r.launch(ctx, filepath.Join(r.dir, name), loaded, args...)
	if err != nil {
		return nil, err
	}
	return &redisServer{s, r.redisClient(addr), addr}, nil
}

func (r *rig) redisClient(addr string) *redis.Client {
	c := redis.NewClient(&redis.Options{Addr: addr, PoolSize: manyCallers, ReadTimeout: patience})
	r.onExit(func() { _ = c.Close() })
	return c
}

// redisPort returns the flags that make a node speak the Redis protocol, and a client for that node.
func (r *rig) redisPort() (c *redis.Client, flags []string, err error) {
	addr, err := freeAddr()
	return r.redisClient(addr), []string{"--redis-addr", addr}, err
}

func ping(c net.Conn) error {
	if _, err := io.WriteString(c, "PING\r\n"); err != nil {
		return err
	}
	var answer [len("+PONG\r\n")]byte
	if _, err := io.ReadFull(c, answer[:]); err != nil {
		return err
	}
	if answer[0] != '+' {
		return fmt.Errorf("PING: %s", answer)
	}
	return nil
}

// filledRedis starts Redis with count revocations of all shapes. The value of a user's id is the cutoff.
func (r *rig) filledRedis(ctx context.Context, count int) (*redisServer, error) {
	s, err := r.startRedis(ctx, "redis")
	if err != nil {
		return nil, err
	}
	return s, s.fill(ctx, count, firstShapes(len(shapes)))
}

// fill streams the commands without their replies, which is several times faster than go-redis.
func (s *redisServer) fill(ctx context.Context, count int, cycle []int) error {
	c, err := net.Dial("tcp", s.addr)
	if err != nil {
		return err
	}
	defer c.Close()
	w := bufio.NewWriterSize(c, 64<<10)
	fmt.Fprint(w, "CLIENT REPLY OFF\r\n")
	for i := range count {
		value := int64(1)
		if cycle[i%len(cycle)] == userShape {
			value = cutoff.Unix()
		}
		fmt.Fprintf(w, "SET %s %d EX %d\r\n", id(i), value, int(lifetime.Seconds()))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	return until(ctx, func() error { return s.holds(ctx, count) })
}

func (s *redisServer) holds(ctx context.Context, count int) error {
	keys, err := s.DBSize(ctx).Result()
	if err == nil && keys != int64(count) {
		err = fmt.Errorf("%d of %d keys are in Redis", keys, count)
	}
	return err
}
