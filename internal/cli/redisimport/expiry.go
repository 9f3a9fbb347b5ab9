package redisimport

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/revokd/revokd/internal/denylist"
	"github.com/revokd/revokd/internal/revocation"
)

// This file computes the expiry of imported revocations. A repeated import should get the same expiry for each key: if
// it got a later one, the node would store the revocation again instead of recognizing a duplicate.

// expiryQuery says how to read the expiry of keys from one Redis server.
type expiryQuery struct {
	command     string        // PEXPIRETIME or PTTL
	clockOffset time.Duration // for PEXPIRETIME: how far the node's clock is ahead of Redis's
}

// chooseExpiryQuery picks PEXPIRETIME (Redis 7 and later) or falls back to PTTL. PTTL is relative, so latency can make
// a key's expiry differ by a second between imports.
func (l *List) chooseExpiryQuery(c redis.Conn) (*expiryQuery, error) {
	byTTL := &expiryQuery{command: "PTTL"}
	_, err := c.Do("PEXPIRETIME", "")
	refusal, refused := errors.AsType[redis.Error](err)
	switch {
	// The command exists, but another shard owns the probe key.
	case refused && strings.HasPrefix(string(refusal), "MOVED"):
	case refused:
		return byTTL, nil
	case err != nil:
		return nil, err
	}

	// PEXPIRETIME returns times on the clock of Redis, so measure its offset.
	now, err := redis.Int64s(c.Do("TIME"))
	_, refused = errors.AsType[redis.Error](err)
	switch {
	case refused:
		return byTTL, nil
	case err != nil:
		return nil, err
	case len(now) != 2:
		return nil, fmt.Errorf("TIME: unexpected answer")
	}

	// Round the clock offset, so that varying latency does not change it between imports.
	ahead := l.cfg.Now().Sub(time.Unix(now[0], now[1]*1000)).Round(time.Second)
	return &expiryQuery{"PEXPIRETIME", ahead}, nil
}

// expiryOf converts Redis's reply to query.command into an expiry on the node's clock.
func (l *List) expiryOf(query *expiryQuery, reply int64) time.Time {
	now := l.cfg.Now()
	end := time.UnixMilli(reply).Add(query.clockOffset)
	if query.command == "PTTL" {
		end = now.Add(time.Duration(min(reply, denylist.Longest)) * time.Millisecond)
	}

	// A key without a TTL lasts for good. The time for that is rounded, so that a repeated import computes the same.
	never := now.Add(time.Duration(denylist.Longest) * time.Millisecond).Truncate(revocation.Year)
	if reply < 0 || end.After(never) {
		return never
	}
	return end
}
