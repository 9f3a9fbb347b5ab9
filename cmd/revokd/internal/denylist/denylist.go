// Package denylist reads the revocations that applications keep in Redis.
//
// It knows how to find all keys of a Redis, or of a cluster, without getting in the way of its users. What a key says about a token is known to package redis of
// revokd. The revocations come out as lines for package bulk, which [Decode] reads.
//
// Nothing is changed in Redis. A key that exists during the whole reading is read at least once. Keys that are no revocations are counted, and no error or
// report has a part of them that could be a value.
//
// A [List] may be used by one goroutine. Its zero value is not usable.
package denylist

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"strconv"
	"strings"
	"time"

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
	Trial    bool       // all keys are read, for the findings of the report
	NoValues bool       // the node is of a release that cannot store them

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
	Session            // its value is an object, and nothing says that the token is denied
	NoTime             // it names a user, and its value is no time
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

	TooLong int64 // revocations whose values are left out

	// Of a trial:
	Commands int64
	Findings map[Finding]Count
}

// List is the keys of a Redis, or of all masters of a cluster.
type List struct {
	cfg     Config
	nodes   []*address
	total   int64
	report  Report
	doubted map[Finding]int64 // commands without a value, by the layout that they would need
	seed    maphash.Seed
	recent  map[uint64]bool // hashes of the ids that were taken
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
	l := &List{cfg: cfg, nodes: []*address{first}, report: Report{Skipped: map[Kind]int64{}, Findings: map[Finding]Count{}}}
	l.seed, l.recent = maphash.MakeSeed(), map[uint64]bool{}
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

func (l *List) skip(key []byte, why Why) {
	words, _ := keys.Purpose(key)
	kind := Kind{why, words}
	if _, known := l.report.Skipped[kind]; !known && len(l.report.Skipped) >= maxKinds {
		kind.Words = ""
	}
	l.report.Skipped[kind]++
}
