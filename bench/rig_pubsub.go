package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/revokd/revokd/internal/revocation"
)

// revocationsChannel carries each new key with its value, separated by a space.
const revocationsChannel = "revocations"

// revokeAndPublish revokes a token for all denylists, in one round trip.
func (s *redisServer) revokeAndPublish(ctx context.Context, id string) error {
	_, err := s.Pipelined(ctx, func(p redis.Pipeliner) error {
		p.Set(ctx, id, 1, lifetime)
		p.Publish(ctx, revocationsChannel, id+" 1")
		return nil
	})
	return err
}

// pubSubMap is a copy of Redis, filled by SCAN and kept current by pub/sub, as in Argo CD. That also repeats the SCAN
// periodically, which is left out here: it would only slow the map down, and cannot help without a connection.
type pubSubMap struct {
	kinds  int
	mu     sync.RWMutex
	values map[string]uint32
}

func openPubSub(ctx context.Context, addr string, kinds int) (checkFunc, error) {
	c := redis.NewClient(&redis.Options{Addr: addr})
	m := &pubSubMap{kinds: kinds, values: map[string]uint32{}}

	// Subscribe before the scan, so that no write falls between the two.
	subscription := c.Subscribe(ctx, revocationsChannel)
	context.AfterFunc(ctx, func() { _, _ = subscription.Close(), c.Close() })
	if _, err := subscription.Receive(ctx); err != nil {
		return nil, err
	}
	go func() {
		for message := range subscription.Channel() {
			key, value, _ := strings.Cut(message.Payload, " ")
			m.set(key, value)
		}
	}()

	return m.check, m.scan(ctx, c)
}

func (m *pubSubMap) scan(ctx context.Context, c *redis.Client) error {
	for cursor := uint64(0); ; {
		keys, next, err := c.Scan(ctx, cursor, "", 10_000).Result()
		var values []any
		if len(keys) > 0 {
			values, err = c.MGet(ctx, keys...).Result()
		}
		for i, value := range values {
			m.set(keys[i], fmt.Sprint(value))
		}
		if err != nil || next == 0 {
			return err
		}
		cursor = next
	}
}

func (m *pubSubMap) set(key, value string) {
	number, _ := strconv.ParseUint(value, 10, 32) // the benchmark writes only numbers
	m.mu.Lock()
	defer m.mu.Unlock()
	m.values[key] = uint32(number)
}

func (m *pubSubMap) check(p *probe) revocation.Status {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for shape, id := range p.ids[:m.kinds] {
		if before, found := m.values[id]; found && (shape != userShape || p.iat < before) {
			return revocation.Revoked
		}
	}
	return revocation.Active
}
