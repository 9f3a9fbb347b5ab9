// Package redisimport reads an application's token denylist from a Redis server or cluster.
//
// It uses SCAN, so it does not block other clients, and it never writes. A key that exists during the whole scan is
// read at least once. Package denylist interprets the keys and values. The revocations come out as lines for package
// bulk, which [Decode] parses. Other keys are only counted, and errors and reports never contain a part of a key that
// could be an id.
//
// A [List] is not safe for concurrent use.
package redisimport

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

	"github.com/revokd/revokd/internal/denylist"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// replyTimeout limits the wait for one reply from Redis.
const replyTimeout = 30 * time.Second

// Config configures [Open].
type Config struct {
	Address  string         // such as redis://:password@host:6379/1
	Password string         // used if Address has none
	Keys     *denylist.Keys // finds the token or user id in a key
	Issuer   string         // iss for keys that hold an id and not a whole token; may be empty
	Trial    bool           // for import --check: read all keys and fill Report.Findings

	// Verify returns the reason why the node rejects a JWT found in a key and what helps, or "". It is used only if
	// Trial is set, and may be nil.
	Verify func(token string) (refusal string)

	Now     func() time.Time        // the clock of the node
	Scanned func(keys, total int64) // called after each SCAN page; may be nil
}

// Error is an error from Redis or from the connection to it. It has no Unwrap method on purpose: the consumer of the
// lines would mistake a wrapped [io.EOF] for the end of the list.
type Error struct{ error }

// Why is the reason why a key was skipped.
type Why uint8

// The reasons for skipping a key.
const (
	Other   Why = iota // the key is unrelated to revocations
	Unclear            // the key looks like part of a denylist, but has no token id
	Grouped            // the key is a set, list or hash that is not a denylist
	InUse              // the value says that the token is not revoked
	Session            // the key may belong to a session store
	NoTime             // the key names a user, but the value is not a cutoff time
)

// Kind identifies a group of skipped keys: those with the same reason and the same leading words, such as "session:".
type Kind struct {
	Why   Why
	Words string // the leading words of the keys, or "" if they have none
}

// maxReportGroups caps the number of groups in a report, in case each key has its own prefix, such as a user name.
const maxReportGroups = 1000

// Report has the counts of a scan.
type Report struct {
	Keys    int64 // keys scanned
	Found   int64 // revocations found in those keys
	Ended   int64 // revocations whose keys expired during the scan
	Skipped map[Kind]int64

	TooLong int64 // revocations imported without their oversized value

	// Set only with Config.Trial.
	Commands int64
	Tokens   bool // some key contains a complete JWT, not just an id
	Findings map[Finding]Count
}

// List reads the keys of one Redis server, or of all masters of a cluster.
type List struct {
	cfg       Config
	servers   []*address
	totalKeys int64 // number of keys, according to DBSIZE
	report    Report
	seed      maphash.Seed
	recentIDs map[uint64]bool // hashes of recently imported ids, to detect duplicates

	found func(*pb.RevokeRequest) // set by ReadRequests

	// These are used only with Config.Trial.
	trial          *denylist.Trial
	verifyResults  map[denylist.TokenKind]verifyResult
	ambiguousReads map[Finding]int64 // counts monitored reads that may belong to a denylist; see [List.finishFindings]
}

func newList(cfg Config, first *address) *List {
	return &List{
		cfg: cfg, servers: []*address{first}, report: Report{Skipped: map[Kind]int64{}, Findings: map[Finding]Count{}},
		seed: maphash.MakeSeed(), recentIDs: map[uint64]bool{},
		trial: denylist.NewTrial(cfg.Keys), verifyResults: map[denylist.TokenKind]verifyResult{},
	}
}

// Open asks a Redis how many keys it has, and which other masters its cluster has. It fails if the keys cannot be
// listed.
func Open(ctx context.Context, cfg Config) (*List, error) {
	first, err := parseAddress(cfg.Address)
	if err != nil {
		return nil, err
	}
	if first.password == "" {
		first.password = cfg.Password
	}

	l := newList(cfg, first)
	err = l.withConn(ctx, first, func(c redis.Conn) error {
		if _, err := c.Do("SCAN", 0, "COUNT", 1); err != nil {
			return err
		}

		// Find out whether this is a cluster, and which masters it has.
		shards, err := redis.Values(c.Do("CLUSTER", "SLOTS"))
		if refusal, refused := errors.AsType[redis.Error](err); refused {
			if !strings.HasPrefix(string(refusal), "NOPERM") {
				return nil // cluster mode is disabled
			}
			if _, other := c.Do("EXISTS", "a", "b"); other == nil {
				return nil // not a cluster: a cluster would have rejected keys from two hash slots
			}
		}
		if err != nil {
			return err
		}
		l.servers, err = parseMasters(first, shards)
		return err
	})
	if err != nil {
		return nil, err
	}

	for _, node := range l.servers {
		err := l.withConn(ctx, node, func(c redis.Conn) error {
			n, err := redis.Int64(c.Do("DBSIZE"))
			l.totalKeys += n
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return l, nil
}

// parseMasters returns the nodes of a cluster that hold its keys.
func parseMasters(asked *address, shards []any) ([]*address, error) {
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
		node.network = "tcp"
		node.port = strconv.Itoa(port)

		if !known[node.String()] {
			known[node.String()] = true
			nodes = append(nodes, &node)
		}
	}

	if len(nodes) == 0 {
		return []*address{asked}, nil
	}
	return nodes, nil
}

// withConn dials a and calls fn with the connection, which is closed when fn returns or ctx ends.
func (l *List) withConn(ctx context.Context, a *address, fn func(redis.Conn) error) error {
	c, err := redis.DialContext(ctx, a.network, a.String(), a.dialOptions()...)
	if err == nil {
		stop := context.AfterFunc(ctx, func() { c.Close() })
		err = fn(c)
		stop()
		c.Close() // an import changes nothing in Redis, so an error here loses no data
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

// Databases returns the numbers of the other databases that have keys, or none if the Redis does not tell.
func (l *List) Databases(ctx context.Context) (numbers []string) {
	// Best effort: the result only improves an error message.
	_ = l.withConn(ctx, l.servers[0], func(c redis.Conn) error {
		text, err := redis.String(c.Do("INFO", "keyspace"))
		numbers = otherDatabases(text, l.servers[0].database)
		return err
	})
	return numbers
}

// otherDatabases parses the reply to INFO keyspace, and returns the numbers of all databases except number own.
func otherDatabases(info string, own int) (numbers []string) {
	for line := range strings.Lines(info) {
		if name, _, ok := strings.Cut(line, ":"); ok && strings.HasPrefix(name, "db") && name != fmt.Sprint("db", own) {
			numbers = append(numbers, name[len("db"):])
		}
	}
	return numbers
}

// Size returns the number of keys.
func (l *List) Size() int64 { return l.totalKeys }

// Report returns what was read. Call it when Read and Watch have returned.
func (l *List) Report() *Report {
	l.finishFindings()
	return &l.report
}

// Read scans all keys and writes one line to w for each revocation. [Decode] parses the lines.
func (l *List) Read(ctx context.Context, w io.Writer) error {
	out := bufio.NewWriter(w)
	for _, node := range l.servers {
		err := l.withConn(ctx, node, func(c redis.Conn) error {
			query, err := l.chooseExpiryQuery(c)
			if err != nil {
				return err
			}

			cursor := "0"
			for {
				answer, err := redis.Values(c.Do("SCAN", cursor, "COUNT", 1000))
				if err != nil {
					return err
				}
				var batch [][]byte
				if _, err := redis.Scan(answer, &cursor, &batch); err != nil {
					return err
				}

				if err := l.importPage(c, query, batch, out); err != nil {
					return err
				}
				if err := out.Flush(); err != nil {
					return err
				}

				if l.cfg.Scanned != nil {
					l.cfg.Scanned(l.report.Keys, l.totalKeys)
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

// ReadRequests is like [List.Read], but passes each revocation to found.
func (l *List) ReadRequests(ctx context.Context, found func(*pb.RevokeRequest)) error {
	l.found = found
	return l.Read(ctx, io.Discard)
}

// countSkipped counts a skipped key in the report, under its prefix.
func (l *List) countSkipped(key []byte, why Why) {
	words, _ := denylist.Purpose(key)
	kind := Kind{why, words}
	if _, known := l.report.Skipped[kind]; !known && len(l.report.Skipped) >= maxReportGroups {
		kind.Words = ""
	}
	l.report.Skipped[kind]++
}
