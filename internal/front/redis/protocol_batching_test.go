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
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/node"
)

// Clients that revoke at the same time share writes, but each has its own answer, its own line in the audit, and its own limits.
func TestSharedWrites(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(s *apitest.Setup) {
		s.API.Credentials, s.API.Dev = apitest.ParseCredentials(t, "tokens: [{name: shop, sha256: $WRITER, role: writer, expires: 2026-12-01T00:00:00Z, records: 100, grants: [{iss: https://dev.revokd.test}]}, "+
			"{name: root, sha256: $ADMIN, role: admin, expires: 2026-12-01T00:00:00Z}]"), nil
		s.API.Now = func() time.Time { return apitest.Noon }
	})
	addr := f.ServeRedis()
	const clients, each = 32, 10
	var mu sync.Mutex
	answers := map[string]int{}
	var running sync.WaitGroup
	for i := range clients {
		who := []string{"writer", "admin"}[i%2]
		c := apitest.DialRedis(t, addr)
		if got := c.Do("AUTH", apitest.TokenOf(who)); got != "+OK" {
			t.Fatal(got)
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
				if exists := c.Do("EXISTS", "blacklist:"+id); exists != map[bool]string{true: "1", false: "0"}[got == "+OK"] {
					t.Errorf("%s: SETEX %s, EXISTS %s", id, got, exists)
				}
			}
		})
	}
	running.Wait()
	const wrong, right = clients / 2, clients / 2 * (each - 1)
	if want := map[string]int{"writer +OK": 100, "writer -OOM": right - 100, "admin +OK": right, "writer -REFUSED": wrong, "admin -REFUSED": wrong}; fmt.Sprint(answers) != fmt.Sprint(want) {
		t.Errorf("%v, want %v", answers, want)
	}
	lines, calls, from := f.AuditOf("write"), map[any]bool{}, map[string]int{}
	for _, line := range lines {
		calls[line["request"]] = true
		from[fmt.Sprint(line["from"], line["role"])]++
		if line["outcome"] == "refused" && fmt.Sprint(line["claims"]) != "[jti]" {
			t.Errorf("the audit has %v", line)
		}
	}
	if len(lines) != clients*each || len(calls) != len(lines) || len(from) != clients {
		t.Errorf("%d lines of %d calls from %d clients", len(lines), len(calls), len(from))
	}
	for who, n := range from {
		if n != each {
			t.Errorf("%s: %d lines", who, n)
		}
	}
}

// A writer may write up to its rate, whoever else does so at the same time.
func TestSharedWritesAtARate(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(s *apitest.Setup) {
		s.API.Credentials, s.API.Dev = apitest.ParseCredentials(t, "tokens: [{name: shop, sha256: $WRITER, role: writer, expires: 2026-12-01T00:00:00Z}]"), nil
		s.API.Now = func() time.Time { return apitest.Noon }
	})
	addr := f.ServeRedis()
	const clients, each, burst = 30, 40, 1000
	var accepted atomic.Int64
	var running sync.WaitGroup
	for i := range clients {
		c := apitest.DialRedis(t, addr)
		if got := c.Do("AUTH", apitest.TokenOf("writer")); got != "+OK" {
			t.Fatal(got)
		}
		running.Go(func() {
			for j := range each {
				switch got := c.Do("SETEX", fmt.Sprintf("blacklist:canary-%d-%d", i, j), "100", "1"); {
				case got == "+OK":
					accepted.Add(1)
				case !strings.HasPrefix(got, "-TRYAGAIN this writer"):
					t.Error(got)
				}
			}
		})
	}
	running.Wait()
	if n := accepted.Load(); n != burst || f.Node.Status().Table.Items != burst+4 { // the keys share four parts for their value
		t.Errorf("%d writes were accepted, and there are %d records", n, f.Node.Status().Table.Items)
	}
}

// After a panic in a shared write its clients have an answer, and others can go on.
func TestSharedWritesPanics(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Tracer = panicking{} })
	c := apitest.DialRedis(t, f.ServeRedis())
	for range 2 {
		if got := c.Do("SETEX", "blacklist:canary", "100", "1"); got != "-TRYAGAIN internal error" {
			t.Error(got)
		}
	}
	if got := c.Do("EXISTS", "blacklist:canary"); got != "0" {
		t.Error(got)
	}
}

// panicking is a tracer that panics at the start of each write.
type panicking struct{ noop.Tracer }

func (panicking) Start(context.Context, string, ...trace.SpanStartOption) (context.Context, trace.Span) {
	panic(apitest.Canary)
}

// More clients than one write takes send long rows of SETs. Each acknowledged id is revoked, and each answer is that of its command.
func TestRedisManyWriters(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.Node.Durability, c.Node.Dir = node.DurabilityDisk, t.TempDir() })
	addr := f.ServeRedis()
	const clients, each = 2*64 + 1, 40
	var running sync.WaitGroup
	for i := range clients {
		c := apitest.DialRedis(t, addr)
		running.Go(func() {
			for j := range each {
				key := fmt.Sprintf("blacklist:canary-%d-%d", i, j)
				if got := c.Do("SET", key, "1", "EX", "100"); got != "+OK" {
					t.Errorf("SET: %s", got)
				}
				switch (i + j) % 31 {
				case 0:
					if got := c.Do("EXISTS", key); got != "1" {
						t.Errorf("EXISTS: %s", got)
					}
				case 15:
					if got := c.Do("SET", "blacklist:undefined", "1"); !strings.HasPrefix(got, "-REFUSED") {
						t.Errorf("SET of no id: %s", got)
					}
				}
			}
		})
	}
	running.Wait()
	if n := f.Node.Status().Table.Items; n != clients*each+4 { // the keys share four parts for their value
		t.Errorf("%d records", n)
	}
}

// stalling is a file system whose writes wait while it is locked.
type stalling struct {
	journal.FS
	mu sync.Mutex
}

type stallingFile struct {
	journal.File
	fs *stalling
}

func (s *stalling) Create(name string) (journal.File, error) {
	file, err := s.FS.Create(name)
	return stallingFile{file, s}, err
}

func (f stallingFile) WriteAt(b []byte, off int64) (int, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	return f.File.WriteAt(b, off)
}

// An audit that hangs delays the answers, but not the revocations of other clients.
func TestSharedWritesSlowAudit(t *testing.T) {
	t.Parallel()
	audits, dir := &stalling{FS: journal.OS()}, t.TempDir()
	f := apitest.Start(t, func(c *apitest.Setup) {
		var err error
		if c.Audit, err = audit.Open(audit.Config{Dir: dir, FS: audits}); err != nil {
			t.Fatal(err)
		}
	})
	f.AuditDir = dir
	addr := f.ServeRedis()
	clients := []*apitest.RedisConn{apitest.DialRedis(t, addr), apitest.DialRedis(t, addr)}
	audits.mu.Lock()
	resume := sync.OnceFunc(audits.mu.Unlock)
	defer resume()
	for i, c := range clients {
		c.Send("SETEX", fmt.Sprint("blacklist:canary-", i), "100", "1")
		apitest.Eventually(f, "the id is revoked", func() bool { return f.Node.Status().Table.Items == i+1+4 }) // 4 for the value
	}
	resume()
	for _, c := range clients {
		if got := c.Answer(); got != "+OK" {
			t.Error(got)
		}
	}
}
