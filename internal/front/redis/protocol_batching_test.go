package redis_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/testkit/wait"
)

// The writes of concurrent clients are batched, but each keeps its own reply, audit line and quota.
func TestBatchedClientsKeepOwnRepliesAndQuotas(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(s *apitest.Setup) {
		s.API.Credentials, s.API.Dev = apitest.ParseCredentials(t, "tokens: [{name: shop, sha256: $WRITER, role: writer, expires: 2026-12-01T00:00:00Z, records: 100, grants: [{iss: https://dev.revokd.test}]}, "+
			"{name: root, sha256: $ADMIN, role: admin, expires: 2026-12-01T00:00:00Z}]"), nil
		s.API.Now = func() time.Time { return apitest.Noon }
	})
	addr := f.ServeRedis()

	// Half of the clients share the writer's credential, whose quota is 100 records; beyond it they get -OOM. Each
	// client's first id is "undefined", which is refused as invalid.
	const clients, each = 32, 10
	var mu sync.Mutex
	answers := map[string]int{}
	var running sync.WaitGroup
	for i := range clients {
		who := []string{"writer", "admin"}[i%2]
		c := apitest.DialRedis(t, addr)
		if got := c.Do("AUTH", apitest.TokenOf(who)); got != "+OK" {
			t.Fatalf("AUTH = %s, want +OK", got)
		}
		running.Go(func() {
			for j := range each {
				id := fmt.Sprintf("canary-%d-%d", i, j)
				if j == 0 {
					id = "undefined"
				}
				got := c.Do("SETEX", "blacklist:"+id, "100", "1")
				word, _, _ := strings.Cut(got, " ")
				mu.Lock()
				answers[who+" "+word]++
				mu.Unlock()

				// The key exists only if its own write was acknowledged.
				wantExists := "0"
				if got == "+OK" {
					wantExists = "1"
				}
				if exists := c.Do("EXISTS", "blacklist:"+id); exists != wantExists {
					t.Errorf("%s: SETEX = %s, EXISTS = %s, want the key to exist only after +OK", id, got, exists)
				}
			}
		})
	}
	running.Wait()

	const invalidPerRole, validPerRole = clients / 2, clients / 2 * (each - 1)
	want := map[string]int{
		"writer +OK": 100, "writer -OOM": validPerRole - 100, "admin +OK": validPerRole,
		"writer -REFUSED": invalidPerRole, "admin -REFUSED": invalidPerRole,
	}
	if fmt.Sprint(answers) != fmt.Sprint(want) {
		t.Errorf("the replies to SETEX are %v, want %v", answers, want)
	}

	// Each SETEX has its own audit line, with its own request id and its client's address. The line of a refused write
	// still names the claim that it was for.
	lines, calls, from := f.AuditOf("write"), map[any]bool{}, map[string]int{}
	for _, line := range lines {
		calls[line["request"]] = true
		from[fmt.Sprint(line["from"], line["role"])]++
		if line["outcome"] == "refused" && fmt.Sprint(line["claims"]) != "[jti]" {
			t.Errorf("the audit line of a refusal is %v, want the claims [jti]", line)
		}
	}
	if len(lines) != clients*each || len(calls) != len(lines) || len(from) != clients {
		t.Errorf("the audit log has %d lines of %d requests from %d clients, want %d, %[4]d and %d",
			len(lines), len(calls), len(from), clients*each, clients)
	}
	for who, n := range from {
		if n != each {
			t.Errorf("the client %s has %d audit lines, want %d", who, n, each)
		}
	}
}

// With a stopped clock, concurrent clients with one credential can make exactly as many writes as the rate limit's
// burst.
func TestBatchedWritesObeyRateLimit(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(s *apitest.Setup) {
		s.API.Credentials, s.API.Dev = apitest.ParseCredentials(t,
			"tokens: [{name: shop, sha256: $WRITER, role: writer, expires: 2026-12-01T00:00:00Z}]"), nil
		s.API.Now = func() time.Time { return apitest.Noon }
	})
	addr := f.ServeRedis()

	const burst = 1000           // one second's worth of edge.DefaultWriterRate
	const clients, each = 30, 40 // 1200 writes, which is more than the burst
	var accepted atomic.Int64
	var running sync.WaitGroup
	for i := range clients {
		c := apitest.DialRedis(t, addr)
		if got := c.Do("AUTH", apitest.TokenOf("writer")); got != "+OK" {
			t.Fatalf("AUTH = %s, want +OK", got)
		}
		running.Go(func() {
			for j := range each {
				switch got := c.Do("SETEX", fmt.Sprintf("blacklist:canary-%d-%d", i, j), "100", "1"); {
				case got == "+OK":
					accepted.Add(1)
				case !strings.HasPrefix(got, "-TRYAGAIN this writer"):
					t.Errorf("SETEX = %s, want +OK or the rate limit's -TRYAGAIN", got)
				}
			}
		})
	}
	running.Wait()

	if n := accepted.Load(); n != burst || recordCount(f) != burst+sharedValueRecords {
		t.Errorf("%d writes were accepted and made %d records, want %d and %d",
			n, recordCount(f), burst, burst+sharedValueRecords)
	}
}

// A panic in a batched write becomes an error reply, and later commands are still served.
func TestPanicInBatchedWriteBecomesError(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Tracer = panickingTracer{} })
	c := apitest.DialRedis(t, f.ServeRedis())

	// The tracer makes every write panic. The second SETEX shows that the first has not left the batching stuck.
	for i := range 2 {
		if got := c.Do("SETEX", "blacklist:canary", "100", "1"); got != "-TRYAGAIN internal error" {
			t.Errorf("SETEX number %d = %s, want -TRYAGAIN internal error", i+1, got)
		}
	}
	if got := c.Do("EXISTS", "blacklist:canary"); got != "0" {
		t.Errorf("EXISTS after the failed writes = %s, want 0", got)
	}
}

// panickingTracer is a tracer that panics at the start of each write.
type panickingTracer struct{ noop.Tracer }

func (panickingTracer) Start(context.Context, string, ...trace.SpanStartOption) (context.Context, trace.Span) {
	panic(apitest.Canary)
}

// With more concurrent clients than fit in one batch, each command gets its own reply, and each acknowledged id is
// stored.
func TestWritersBeyondOneBatchAreAllServed(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.Node.Durability, c.Node.Dir = node.DurabilityDisk, t.TempDir() })
	addr := f.ServeRedis()

	const batchSize = 64 // maxUrgentRequests in package service
	const clients, each = 2*batchSize + 1, 40
	var running sync.WaitGroup
	for i := range clients {
		c := apitest.DialRedis(t, addr)
		running.Go(func() {
			for j := range each {
				key := fmt.Sprintf("blacklist:canary-%d-%d", i, j)
				if got := c.Do("SET", key, "1", "EX", "100"); got != "+OK" {
					t.Errorf("SET %s = %s, want +OK", key, got)
				}

				// Follow one write in 31 with a read, and another with a refused write. The numbers are arbitrary.
				switch (i + j) % 31 {
				case 0:
					if got := c.Do("EXISTS", key); got != "1" {
						t.Errorf("EXISTS %s = %s, want 1", key, got)
					}
				case 15:
					if got := c.Do("SET", "blacklist:undefined", "1"); !strings.HasPrefix(got, "-REFUSED") {
						t.Errorf("SET blacklist:undefined = %s, want -REFUSED", got)
					}
				}
			}
		})
	}
	running.Wait()

	if n, want := recordCount(f), clients*each+sharedValueRecords; n != want {
		t.Errorf("the node has %d records, want %d", n, want)
	}
}

// stallingFS is a file system whose writes wait while it is locked.
type stallingFS struct {
	journal.FS
	mu sync.Mutex
}

type stallingFile struct {
	journal.File
	fs *stallingFS
}

func (s *stallingFS) Create(name string) (journal.File, error) {
	file, err := s.FS.Create(name)
	return stallingFile{file, s}, err
}

func (f stallingFile) WriteAt(b []byte, off int64) (int, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	return f.File.WriteAt(b, off)
}

// A stalled audit log delays the replies, but not the revocations of other clients.
func TestStalledAuditDoesNotDelayRevocations(t *testing.T) {
	t.Parallel()
	audits, dir := &stallingFS{FS: journal.OS()}, t.TempDir()
	f := apitest.Start(t, func(c *apitest.Setup) {
		var err error
		if c.Audit, err = audit.Open(audit.Config{Dir: dir, FS: audits}); err != nil {
			t.Fatal(err)
		}
	})
	f.AuditDir = dir
	addr := f.ServeRedis()
	clients := []*apitest.RedisConn{apitest.DialRedis(t, addr), apitest.DialRedis(t, addr)}

	// While the audit log is stalled, each client's revocation takes effect.
	audits.mu.Lock()
	resume := sync.OnceFunc(audits.mu.Unlock)
	defer resume()
	for i, c := range clients {
		c.Send("SETEX", fmt.Sprint("blacklist:canary-", i), "100", "1")
		wait.ForSuccess(t, 20*time.Second, "the id is revoked", func() error {
			if got, want := recordCount(f), i+1+sharedValueRecords; got != want {
				return fmt.Errorf("the node has %d records, want %d", got, want)
			}
			return nil
		})
	}

	for _, c := range clients {
		_ = c.SetReadDeadline(time.Now().Add(20 * time.Millisecond))
		if got := c.Answer(); got != "timeout" {
			t.Fatalf("SETEX while the audit log is stalled = %s, want no reply yet", got)
		}
	}

	resume()
	for _, c := range clients {
		_ = c.SetReadDeadline(time.Now().Add(20 * time.Second))
		if got := c.Answer(); got != "+OK" {
			t.Errorf("SETEX = %s, want +OK", got)
		}
	}
}
