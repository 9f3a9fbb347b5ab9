// Package denylist reads the revocations that applications keep in Redis.
//
// It knows how to find all keys of a Redis, or of a cluster, without getting in the way of its users. What a key says about a token is known to package redis of
// revokd. The revocations come out as lines for package bulk.
//
// Nothing is changed in Redis. A key that exists during the whole reading is read at least once. Keys that are no revocations are counted, and no error or
// report has a part of them that could be a value.
//
// A [List] may be used by one goroutine. Its zero value is not usable.
package denylist

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/gomodule/redigo/redis"

	keys "github.com/revokd/revokd/internal/front/redis"
)

// patience is how long Redis may take for one answer.
const patience = 30 * time.Second

// Config of [Open].
type Config struct {
	Address  string     // as applications have it in their settings, such as redis://:password@host:6379/1
	Password string     // for an address without one
	Keys     *keys.Keys // finds the tokens
	Issuer   string     // of tokens of which only the id is known; may be empty

	Now     func() time.Time        // the clock of the node
	Lasting time.Time               // when a revocation without an end expires; zero: unknown
	Scanned func(keys, total int64) // called after some keys; may be nil
}

// Error is an error of a Redis, or of the way to it. It hides its cause, because a reader of the lines would take [io.EOF] for the end of the list.
type Error struct{ error }

// Why a key was skipped.
type Why uint8

// The reasons.
const (
	Other   Why = iota // it names no revoked token
	Unclear            // it seems to belong to a denylist, but names no token
	Grouped            // it is a set, a list or a hash
	InUse              // its value says that the token is not revoked
)

// Kind is what is said of skipped keys: why, and the words at their beginning.
type Kind struct {
	Why   Why
	Words string // may be empty
}

// maxKinds limits the memory for a Redis whose keys begin with names.
const maxKinds = 1000

// Report counts keys.
type Report struct {
	Keys    int64 // all of them
	Found   int64 // revocations
	Ended   int64 // revocations that ended while they were read
	Skipped map[Kind]int64

	value  string // of the first revocation
	values bool   // there are others
}

// Value returns the value that all revocations have, if it is a plain word.
func (r *Report) Value() (word string, ok bool) {
	return r.value, r.Found > 1 && !r.values && len(r.value) < valueBytes && strings.Trim(r.value, letters) == "" && r.value != ""
}

const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_-"

// valueBytes are enough to tell whether a token is in use, and what values have in common.
const valueBytes = 32

// List is the keys of a Redis, or of all masters of a cluster.
type List struct {
	cfg    Config
	nodes  []*address
	total  int64
	report Report
}

// Open asks a Redis how many keys it has, and which other masters its cluster has. It fails if the keys cannot be listed.
func Open(ctx context.Context, cfg Config) (*List, error) {
	first, err := parseAddress(cfg.Address)
	if err != nil {
		return nil, err
	}
	if first.password == "" {
		first.password = cfg.Password
	}
	l := &List{cfg: cfg, nodes: []*address{first}, report: Report{Skipped: map[Kind]int64{}}}
	err = l.with(ctx, first, func(c redis.Conn) error {
		if _, err := c.Do("SCAN", 0, "COUNT", 1); err != nil {
			return err
		}
		shards, err := redis.Values(c.Do("CLUSTER", "SLOTS"))
		if refusal, refused := errors.AsType[redis.Error](err); refused {
			if !strings.HasPrefix(string(refusal), "NOPERM") {
				return nil // no cluster
			}
			if _, other := c.Do("EXISTS", "a", "b"); other == nil {
				return nil // a cluster refuses keys in different slots
			}
		}
		if err != nil {
			return err
		}
		l.nodes, err = masters(first, shards)
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, node := range l.nodes {
		err := l.with(ctx, node, func(c redis.Conn) error {
			n, err := redis.Int64(c.Do("DBSIZE"))
			l.total += n
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return l, nil
}

// masters returns the nodes of a cluster that hold its keys.
func masters(asked *address, shards []any) ([]*address, error) {
	var nodes []*address
	known := map[string]bool{}
	for _, s := range shards {
		shard, err := redis.Values(s, nil)
		if err != nil || len(shard) < 3 {
			return nil, fmt.Errorf("CLUSTER SLOTS: unexpected answer")
		}
		master, err := redis.Values(shard[2], nil)
		if err != nil || len(master) < 2 {
			return nil, fmt.Errorf("CLUSTER SLOTS: unexpected answer")
		}
		node := *asked
		if host, _ := redis.String(master[0], nil); host != "" && host != "?" {
			node.host = host
		}
		port, err := redis.Int(master[1], nil)
		if err != nil {
			return nil, fmt.Errorf("CLUSTER SLOTS: unexpected answer")
		}
		if node.network, node.port = "tcp", strconv.Itoa(port); !known[node.String()] {
			known[node.String()] = true
			nodes = append(nodes, &node)
		}
	}
	if len(nodes) == 0 {
		return []*address{asked}, nil
	}
	return nodes, nil
}

// with calls a function with a connection, which ends with ctx.
func (l *List) with(ctx context.Context, a *address, fn func(redis.Conn) error) error {
	c, err := redis.DialContext(ctx, a.network, a.String(), a.options()...)
	if err == nil {
		stop := context.AfterFunc(ctx, func() { c.Close() })
		err = fn(c)
		stop()
		c.Close() // it was only read
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if errors.Is(err, io.EOF) {
		err = errors.New("the connection was closed (EOF)")
	}
	if err != nil {
		return &Error{fmt.Errorf("redis at %s: %w", a, err)}
	}
	return nil
}

// Databases returns the numbers of the databases that have keys, or none if the Redis does not tell.
func (l *List) Databases(ctx context.Context) (numbers []string) {
	_ = l.with(ctx, l.nodes[0], func(c redis.Conn) error { // the answer is only advice
		text, err := redis.String(c.Do("INFO", "keyspace"))
		for line := range strings.Lines(text) {
			if name, _, ok := strings.Cut(line, ":"); ok && strings.HasPrefix(name, "db") {
				numbers = append(numbers, name[len("db"):])
			}
		}
		return err
	})
	return numbers
}

// Size returns the number of keys.
func (l *List) Size() int64 { return l.total }

// Report returns what was read so far. Call it when Read has returned.
func (l *List) Report() *Report { return &l.report }

// Read writes a line for each revocation.
func (l *List) Read(ctx context.Context, w io.Writer) error {
	out := bufio.NewWriter(w)
	for _, node := range l.nodes {
		err := l.with(ctx, node, func(c redis.Conn) error {
			ends, err := l.endings(c)
			if err != nil {
				return err
			}
			for cursor := "0"; ; {
				answer, err := redis.Values(c.Do("SCAN", cursor, "COUNT", 1000))
				if err != nil {
					return err
				}
				var batch [][]byte
				if _, err := redis.Scan(answer, &cursor, &batch); err != nil {
					return err
				}
				if err := l.take(c, ends, batch, out); err != nil {
					return err
				}
				if err := out.Flush(); err != nil {
					return err
				}
				if l.cfg.Scanned != nil {
					l.cfg.Scanned(l.report.Keys, l.total)
				}
				if cursor == "0" {
					return nil
				}
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// take writes the lines for some keys.
func (l *List) take(c redis.Conn, ends *endings, batch [][]byte, out io.Writer) error {
	l.report.Keys += int64(len(batch))
	var names []keys.Name // empty ones for keys that may be a whole denylist
	asked := batch[:0]
	for _, key := range batch {
		name, ok := l.cfg.Keys.Find(key)
		if _, revoked := keys.Purpose(key); !ok && !revoked || !utf8.Valid(name.ID) {
			l.skip(key, Other)
			continue
		}
		names, asked = append(names, name), append(asked, key)
		// The command fails for what is not a string.
		if err := errors.Join(c.Send("GETRANGE", key, 0, valueBytes-1), c.Send(ends.command, key)); err != nil {
			return err
		}
	}
	if err := c.Flush(); err != nil {
		return err
	}
	for i, key := range asked {
		value, wrong := redis.Bytes(c.Receive())
		end, err := redis.Int64(c.Receive())
		refusal, refused := errors.AsType[redis.Error](wrong)
		switch {
		case refused && strings.HasPrefix(string(refusal), "WRONGTYPE"):
			l.skip(key, Grouped)
		case wrong != nil || err != nil:
			return errors.Join(wrong, err)
		case names[i].ID == nil:
			l.skip(key, Unclear)
		case keys.InUse(value):
			l.skip(key, InUse)
		case end == -2:
			l.report.Ended++
		default:
			if l.report.Found++; l.report.Found == 1 {
				l.report.value = string(value)
			}
			l.report.values = l.report.values || l.report.value != string(value)
			if err := l.write(out, names[i], l.until(ends, end)); err != nil {
				return err
			}
		}
	}
	return nil
}

// write writes the line for a token that is revoked until a time. The zero time stands for as long as tokens live.
func (l *List) write(out io.Writer, name keys.Name, until time.Time) error {
	var entry struct {
		Token string  `json:"token,omitempty"`
		JTI   string  `json:"jti,omitempty"`
		Iss   string  `json:"iss,omitempty"`
		Exp   float64 `json:"exp,omitempty"`
	}
	if name.JWT { // which has its own end
		entry.Token = string(name.ID)
	} else {
		entry.JTI, entry.Iss = string(name.ID), l.cfg.Issuer
		if !until.IsZero() {
			entry.Exp = float64(until.UnixMilli()) / 1000
		}
	}
	return json.NewEncoder(out).Encode(entry)
}

func (l *List) skip(key []byte, why Why) {
	words, _ := keys.Purpose(key)
	kind := Kind{why, words}
	if _, known := l.report.Skipped[kind]; !known && len(l.report.Skipped) >= maxKinds {
		kind.Words = ""
	}
	l.report.Skipped[kind]++
}
