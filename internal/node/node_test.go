package node

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/testkit/leaktest"
	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/ttlstore"
)

// TestMain runs the tests, and fails if they leave goroutines behind.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // the tests create hundreds of nodes, and few are alive at a time
	os.Exit(leaktest.Run(m))
}

var (
	testKey = revocation.Key{1, 2, 3}                      // the fingerprint key of the nodes
	start   = time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC) // the time at which fake clocks and virtual time begin
)

// testNode starts a node that runs until the test ends, and waits until it has caught up. It has the defaults of
// runNode: no disk, and a fake clock that stands at start.
func testNode(t *testing.T, cfg Config) *Node {
	t.Helper()
	n, stop := runNode(t, cfg)
	t.Cleanup(stop)
	return n
}

// runNode starts a node and waits until it has caught up. The node runs until stop is called. It always has testKey. By
// default it is named n1, has no disk, and has a fake clock that stands at start.
func runNode(t *testing.T, cfg Config) (n *Node, stop func()) {
	t.Helper()
	if cfg.Name == "" {
		cfg.Name = "n1"
	}
	cfg.Key = testKey
	if cfg.Dir == "" {
		cfg.Durability = DurabilityMemory
	}
	if cfg.Clock == nil {
		cfg.Clock = clocktest.New(start)
	}
	cfg.Store.Heap = true

	n, err := New(cfg)
	if err != nil {
		t.Fatalf("New: %v", err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	wait.For(t, 20*time.Second, "the node has caught up", func() bool {
		if len(done) > 0 {
			t.Fatalf("Run() = %v during the start, want it to keep running", <-done)
		}
		return n.caughtUp.Load()
	})

	return n, sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
		if err := n.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	})
}

// match parses a match such as "iss=i,sub=alice".
func match(t testing.TB, s string) revocation.Match {
	t.Helper()
	m, err := revocation.ParseMatch(s)
	if err != nil {
		t.Fatalf("revocation.ParseMatch: %v", err)
	}
	return m
}

// aliceToken returns the claims of a token of alice, with jti j1 and sid s1, that was issued at iat and lives an hour.
// extra has further members of the JSON object, or is empty.
func aliceToken(t testing.TB, iat time.Time, extra string) *revocation.Claims {
	t.Helper()
	if extra != "" {
		extra = "," + extra
	}
	const payload = `{"iss":"i","sub":"alice","jti":"j1","sid":"s1","iat":%d,"exp":%d%s}`
	c, err := revocation.ParseClaims(fmt.Appendf(nil, payload, iat.Unix(), iat.Add(time.Hour).Unix(), extra))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}
	return c
}

// mustWrite carries out one request, and ends the test if that fails or is refused.
func mustWrite(t testing.TB, n *Node, r revocation.Request) Result {
	t.Helper()
	results, _, err := n.Write(t.Context(), []revocation.Request{r}, WriteOptions{})
	if err != nil {
		t.Fatalf("Write: %v", err)
	}
	if results[0].Err != nil {
		t.Fatalf("Write refused the request with %v, want it accepted", results[0].Err)
	}
	return results[0]
}

// wantStatus ends the test unless a check of c on n has the given status.
func wantStatus(t testing.TB, n *Node, c *revocation.Claims, want revocation.Status) {
	t.Helper()
	if v := n.Check(c); v.Status != want {
		t.Fatalf("Check = %s (%s), want %s", v.Status, v.Cause, want)
	}
}

// deny returns a request that revokes the token of issuer i with this jti, until an hour after start.
func deny(t testing.TB, jti string) revocation.Request {
	return revocation.Request{Match: match(t, "iss=i,jti="+jti), ExpiresAt: start.Add(time.Hour).UnixMilli()}
}

// Once a revocation is written, Check, Begin with End, and Explain all report the token as revoked.
func TestWriteIsSeenByEveryKindOfCheck(t *testing.T) {
	n := testNode(t, Config{})
	c := aliceToken(t, start.Add(-time.Minute), "")
	wantStatus(t, n, c, revocation.Active)

	// j1 is the jti of that token.
	if r := mustWrite(t, n, deny(t, "j1")); r.Outcome != OutcomeRevoked || r.Rule.Class != revocation.ClassDeny {
		t.Fatalf("Write = %s with class %s, want revoked with class deny", r.Outcome, r.Rule.Class)
	}
	wantStatus(t, n, c, revocation.Revoked)

	// Explain agrees.
	v, steps := n.Explain(c)
	if v.Status != revocation.Revoked || len(steps) == 0 {
		t.Fatalf("Explain = %s with %d steps, want revoked with at least one", v.Status, len(steps))
	}
}

// The status counts each write under its outcome. Of a new, a repeated and an expired revocation, only the first adds a
// record.
func TestStatusCountsWritesByOutcome(t *testing.T) {
	n := testNode(t, Config{})
	mustWrite(t, n, deny(t, "j1"))
	if r := mustWrite(t, n, deny(t, "j1")); r.Outcome != OutcomeCovered {
		t.Fatalf("Write(the same again) = %s, want covered", r.Outcome)
	}

	// A record is kept for the slack after its expiry, so a token must have expired that long ago to need none.
	past := deny(t, "old")
	past.ExpiresAt = start.Add(-revocation.DefaultSlack).UnixMilli()
	if r := mustWrite(t, n, past); r.Outcome != OutcomeAlreadyExpired {
		t.Fatalf("Write(an expired token) = %s, want already_expired", r.Outcome)
	}

	s := n.Status()
	if s.Writes.Revoked != 1 || s.Writes.Covered != 1 || s.Writes.AlreadyExpired != 1 {
		t.Fatalf("Status().Writes = %+v, want one each of Revoked, Covered and AlreadyExpired", s.Writes)
	}
	if s.Table.Items != 1 {
		t.Fatalf("Status().Table.Items = %d, want 1", s.Table.Items)
	}
}

// An invalid request is refused without stopping the other requests of its call, which get a normal receipt.
func TestBatchRefusesOnlyItsInvalidRequests(t *testing.T) {
	n := testNode(t, Config{})
	bad := deny(t, "j2")
	bad.ExpiresAt = start.AddDate(2, 0, 0).UnixMilli() // too far in the future
	batch := []revocation.Request{deny(t, "j1"), bad, deny(t, "j3")}
	results, receipt, err := n.Write(t.Context(), batch, WriteOptions{Ack: AckQuorum})
	if err != nil {
		t.Fatalf("Write: %v", err)
	}
	if results[0].Err != nil || results[2].Err != nil {
		t.Fatalf("Write = %+v, want no error for the first and the third request", results)
	}
	if !errors.Is(results[1].Err, revocation.ErrInvalid) {
		t.Fatalf("error of the invalid request = %v, want ErrInvalid", results[1].Err)
	}
	if receipt.Durability != DurabilityMemory {
		t.Fatalf("receipt.Durability = %s, want memory", receipt.Durability)
	}
	if receipt.Ack != AckQuorum || len(receipt.Confirmed) != 1 {
		t.Fatalf("receipt = %+v, want a quorum of one node", receipt)
	}
}

// A call with no requests or with more than MaxBatch fails as a whole. One with exactly MaxBatch works.
func TestWriteTakesOneToMaxBatchRequests(t *testing.T) {
	n := testNode(t, Config{})
	for _, size := range []int{0, MaxBatch + 1} {
		_, _, err := n.Write(t.Context(), make([]revocation.Request, size), WriteOptions{})
		if !errors.Is(err, ErrTooMany) {
			t.Fatalf("Write(%d requests) = %v, want ErrTooMany", size, err)
		}
	}
	full := make([]revocation.Request, MaxBatch)
	for i := range full {
		full[i] = deny(t, strconv.Itoa(i))
	}
	if _, _, err := n.Write(t.Context(), full, WriteOptions{}); err != nil {
		t.Fatalf("Write(MaxBatch requests) = %v, want no error", err)
	}
}

// Each start of a node has an epoch of its own, even on the same directory. The status and gossip show the same one.
func TestEachStartHasANewEpoch(t *testing.T) {
	cfg := Config{
		Name: "n1", Key: testKey, Dir: t.TempDir(), Cluster: &ClusterConfig{}, Store: ttlstore.Config{Heap: true},
	}
	var seen []uint64
	for range 3 {
		n, err := New(cfg)
		if err != nil {
			t.Fatalf("New: %v", err)
		}

		epoch := n.Status().Epoch
		if epoch == 0 || slices.Contains(seen, epoch) {
			t.Errorf("Status().Epoch = %x, want neither 0 nor one of the earlier %x", epoch, seen)
		}
		if n.gossipMeta().Epoch != epoch {
			t.Errorf("epoch in gossip = %x, want %x as in the status", n.gossipMeta().Epoch, epoch)
		}
		seen = append(seen, epoch)

		if err := n.Close(); err != nil {
			t.Fatalf("Close: %v", err)
		}
	}
}

// Until Run has read the journal, a node answers no check with Active, refuses writes, and says why.
func TestNodeIsNotReadyBeforeRun(t *testing.T) {
	n, err := New(Config{
		Name: "n", Key: testKey, Durability: DurabilityMemory, Clock: clocktest.New(start),
		Store: ttlstore.Config{Heap: true},
	})
	if err != nil {
		t.Fatalf("New: %v", err)
	}
	defer n.Close()

	if v := n.Check(aliceToken(t, start, "")); v.Status != revocation.Unknown || v.Cause != revocation.CauseNotReady {
		t.Fatalf("Check = %s (%s), want Unknown with CauseNotReady", v.Status, v.Cause)
	}
	_, _, err = n.Write(t.Context(), []revocation.Request{deny(t, "j1")}, WriteOptions{})
	if !errors.Is(err, ErrNotReady) {
		t.Fatalf("Write = %v, want ErrNotReady", err)
	}
	if len(n.Ready()) != 1 {
		t.Fatalf("Ready() = %q, want one reason", n.Ready())
	}
}

// New returns ErrInvalid for a configuration with one missing or invalid field.
func TestNewRefusesInvalidConfig(t *testing.T) {
	good := Config{Name: "n", Key: testKey, Durability: DurabilityMemory}
	for name, change := range map[string]func(*Config){
		"no name":        func(c *Config) { c.Name = "" },
		"no key":         func(c *Config) { c.Key = revocation.Key{} },
		"no directory":   func(c *Config) { c.Durability = DurabilityDisk },
		"bad durability": func(c *Config) { c.Durability = 9 },
		"negative sweep": func(c *Config) { c.SweepEvery = -1 },
		"negative quota": func(c *Config) { c.IssuerRecords = -1 },
		"bad policy":     func(c *Config) { c.Policy.Ceiling = -1 },
	} {
		c := good
		change(&c)
		if _, err := New(c); !errors.Is(err, revocation.ErrInvalid) {
			t.Errorf("New(%s) = %v, want ErrInvalid", name, err)
		}
	}
}

// Of a block and an unblock the later one wins, even within one millisecond or after the clock has gone back.
func TestLaterBlockOrUnblockWins(t *testing.T) {
	clk := clocktest.New(start)
	n := testNode(t, Config{Clock: clk})
	c := aliceToken(t, start, "")
	block := revocation.Request{Action: revocation.Block, Match: match(t, "iss=i,sub=alice")}
	unblock := revocation.Request{Action: revocation.Unblock, Match: match(t, "iss=i,sub=alice")}

	// The clock stands still, except for one jump back.
	for i := range 20 {
		mustWrite(t, n, block)
		wantStatus(t, n, c, revocation.Revoked)
		if i == 10 {
			clk.Jump(-20 * time.Second)
		}
		if r := mustWrite(t, n, unblock); r.Outcome != OutcomeUnblocked {
			t.Fatalf("round %d: Write(unblock) = %s, want unblocked", i, r.Outcome)
		}
		wantStatus(t, n, c, revocation.Active)
	}
}

// If one call has several blocks and unblocks of a user, the last of them wins, although all have the same time.
func TestLastBlockOrUnblockOfOneCallWins(t *testing.T) {
	clk := clocktest.New(start)
	n := testNode(t, Config{Clock: clk})
	c := aliceToken(t, start, "")
	block := revocation.Request{Action: revocation.Block, Match: match(t, "iss=i,sub=alice")}
	unblock := revocation.Request{Action: revocation.Unblock, Match: block.Match}

	// The table already has an unblock, and the clock has gone back since. So the clock cannot order the requests
	// below: each needs a timestamp that is later than that of the one before it.
	mustWrite(t, n, block)
	mustWrite(t, n, unblock)
	clk.Jump(-20 * time.Second)

	if _, _, err := n.Write(t.Context(), []revocation.Request{unblock, block, unblock}, WriteOptions{}); err != nil {
		t.Fatalf("Write: %v", err)
	}
	wantStatus(t, n, c, revocation.Active)
	if _, _, err := n.Write(t.Context(), []revocation.Request{block, unblock, block}, WriteOptions{}); err != nil {
		t.Fatalf("Write: %v", err)
	}
	wantStatus(t, n, c, revocation.Revoked)
}

// After a jump of the clock, or with a clock that was never set, the node refuses requests that depend on "now". A
// cutoff at the wrong time would miss the tokens that it is meant for.
func TestUntrustedClockRefusesRequestsForNow(t *testing.T) {
	clk := clocktest.New(start)
	n := testNode(t, Config{Clock: clk})
	cutoff := revocation.Request{Match: match(t, "iss=i,sub=alice")} // revokes her tokens issued before "now"
	mustWrite(t, n, cutoff)
	wantErrClock := func(r revocation.Request) {
		t.Helper()
		results, _, err := n.Write(t.Context(), []revocation.Request{r}, WriteOptions{})
		if err != nil || !errors.Is(results[0].Err, ErrClock) {
			t.Fatalf("Write(%v) = %+v, %v; want a result with ErrClock", r.Match.Names(), results, err)
		}
	}

	// Right after a jump, only a request that states its own times is carried out.
	clk.Jump(-2 * time.Hour)
	wantErrClock(cutoff)
	wantErrClock(revocation.Request{Action: revocation.Block, Match: match(t, "iss=i,sub=alice")})
	wantErrClock(revocation.Request{Match: match(t, "iss=i,sid=s1")})
	mustWrite(t, n, deny(t, "j9")) // has an explicit expiry

	// Two minutes later the clock is trusted again.
	clk.Advance(2 * time.Minute)
	mustWrite(t, n, cutoff)

	// A node whose clock shows 1970, and so was never set, refuses the cutoff too.
	n = testNode(t, Config{Clock: clocktest.New(time.Unix(1000, 0))})
	wantErrClock(cutoff)
}

// A wall clock that jumps ahead makes no record expire, so revoked tokens are still revoked when it comes back.
func TestClockJumpExpiresNoRecord(t *testing.T) {
	clk := clocktest.New(start)
	n := testNode(t, Config{Clock: clk})
	mustWrite(t, n, deny(t, "j1")) // expires after an hour
	c := aliceToken(t, start, "")  // has the jti j1

	// Both jumps go past that expiry.
	for _, jump := range []time.Duration{2 * time.Hour, 30 * 24 * time.Hour} {
		clk.Jump(jump)
		n.tick()
		n.table.Sweep(n.Now())
		wantStatus(t, n, c, revocation.Revoked)

		// A revocation whose token looks expired by the wall clock alone is stored.
		if r := mustWrite(t, n, deny(t, "during"+jump.String())); r.Outcome != OutcomeRevoked {
			t.Fatalf("Write during a jump of %s = %s, want revoked", jump, r.Outcome)
		}

		clk.Jump(-jump)
		n.tick()
		wantStatus(t, n, c, revocation.Revoked)
	}

	// When the time really passes, the records do expire.
	clk.Advance(time.Hour + revocation.DefaultSlack + 10*time.Second)
	n.tick()
	n.table.Sweep(n.Now())
	if items := n.Status().Table.Items; items != 0 {
		t.Fatalf("the table has %d records after their expiry, want 0", items)
	}
}

// A full node refuses new revocations with ErrFull. It goes on enforcing those that it has, and accepts a write that
// they cover.
func TestFullNodeRefusesOnlyNewRecords(t *testing.T) {
	n := testNode(t, Config{Store: ttlstore.Config{MaxItems: 100, Reserve: 10}})

	// Ordinary writes have room for MaxItems-Reserve = 90 records, so 30 of 120 writes are refused.
	var full int
	for i := range 120 {
		results, _, err := n.Write(t.Context(), []revocation.Request{deny(t, strconv.Itoa(i))}, WriteOptions{})
		if err != nil {
			t.Fatalf("Write: %v", err)
		}
		switch err := results[0].Err; {
		case errors.Is(err, revocation.ErrFull):
			full++
		case err != nil:
			t.Fatalf("Write(request %d) = %v, want no error or ErrFull", i, err)
		}
	}
	if full != 30 {
		t.Fatalf("%d writes refused, want 30", full)
	}

	// The first revocation was not evicted to make room.
	const payload = `{"iss":"i","jti":"0","iat":%d,"exp":%d}`
	c, err := revocation.ParseClaims(fmt.Appendf(nil, payload, start.Unix(), start.Add(time.Hour).Unix()))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}
	wantStatus(t, n, c, revocation.Revoked)
	if r := mustWrite(t, n, deny(t, "0")); r.Outcome != OutcomeCovered {
		t.Fatalf("Write(the first request again) = %s, want covered", r.Outcome)
	}
}

// For ten minutes, a retry with the same idempotency key gets the first result. Otherwise it would move the cutoff, and
// revoke a login that was made in between.
func TestRetryWithIdempotencyKeyDoesNotMoveCutoff(t *testing.T) {
	clk := clocktest.New(start)
	n := testNode(t, Config{Clock: clk})
	cutoff := []revocation.Request{{Match: match(t, "iss=i,sub=alice")}}
	first, _, err := n.Write(t.Context(), cutoff, WriteOptions{IdempotencyKey: "k"})
	if err != nil {
		t.Fatalf("Write: %v", err)
	}

	// A retry after five minutes leaves a login from the second minute valid.
	clk.Advance(5 * time.Minute)
	again, _, err := n.Write(t.Context(), cutoff, WriteOptions{IdempotencyKey: "k"})
	if err != nil || again[0].Rule.Value != first[0].Rule.Value || again[0].Outcome != OutcomeRevoked {
		t.Fatalf("Write(retry) = %+v, %v; want the first result %+v", again, err, first)
	}
	wantStatus(t, n, aliceToken(t, start.Add(2*time.Minute), ""), revocation.Active)

	// After more than ten minutes the key is forgotten, so the same call is a new write.
	clk.Advance(6 * time.Minute)
	later, _, err := n.Write(t.Context(), cutoff, WriteOptions{IdempotencyKey: "k"})
	if err != nil || later[0].Rule.Value <= first[0].Rule.Value {
		t.Fatalf("Write(after 11 minutes) = %+v, %v; want a cutoff later than %d", later, err, first[0].Rule.Value)
	}
}

// An idempotency key that is used again for another request is refused. The cached result would acknowledge a
// revocation that was never written.
func TestIdempotencyKeyCannotBeReusedForAnotherRequest(t *testing.T) {
	clk := clocktest.New(start)
	n := testNode(t, Config{Clock: clk})
	cutoff := []revocation.Request{{Match: match(t, "iss=i,sub=alice")}}
	_, _, err := n.Write(t.Context(), cutoff, WriteOptions{IdempotencyKey: "k"})
	if err != nil {
		t.Fatalf("Write: %v", err)
	}

	clk.Advance(5 * time.Minute) // the key is remembered for ten minutes
	other := []revocation.Request{{Match: match(t, "iss=i,sub=bob")}}
	_, _, err = n.Write(t.Context(), other, WriteOptions{IdempotencyKey: "k"})
	if !errors.Is(err, ErrIdempotencyConflict) {
		t.Fatalf("Write(another request, the same key) = %v, want ErrIdempotencyConflict", err)
	}
}

// A call whose idempotency key is one byte longer than allowed is refused as invalid.
func TestOverlongIdempotencyKeyIsRefused(t *testing.T) {
	n := testNode(t, Config{})
	cutoff := []revocation.Request{{Match: match(t, "iss=i,sub=alice")}}
	long := make([]byte, maxIdempotencyKeyLen+1)
	_, _, err := n.Write(t.Context(), cutoff, WriteOptions{IdempotencyKey: string(long)})
	if !errors.Is(err, revocation.ErrInvalid) {
		t.Fatalf("Write(a key that is too long) = %v, want ErrInvalid", err)
	}
}

// errWriteFailed is the error of failingWrite.
var errWriteFailed = errors.New("failed")

// failingWrite stands in for a write that fails, in tests of the idempotency cache.
func failingWrite() (writeProgress, error) { return writeProgress{}, errWriteFailed }

// successfulWrite stands in for a write of one request that succeeds, in tests of the idempotency cache.
func successfulWrite() (writeProgress, error) {
	return writeProgress{results: []Result{{Outcome: OutcomeRevoked}}}, nil
}

// The idempotency cache forgets a call that fails or panics, so that a retry with its key is carried out.
func TestIdempotencyCacheForgetsFailedCalls(t *testing.T) {
	c := newIdempotencyCache()
	oneRequest := make([]revocation.Request, 1)

	// The arguments of do are the time on the monotonic clock, the key, the requests, and the write to carry out.
	if _, err := c.do(t.Context(), 0, "a", oneRequest, failingWrite); !errors.Is(err, errWriteFailed) {
		t.Fatalf("do(a failing call) = %v, want its error", err)
	}
	func() {
		defer func() { _ = recover() }()
		_, _ = c.do(t.Context(), 0, "a", oneRequest, func() (writeProgress, error) { panic("x") })
	}()
	if len(c.byKey) != 0 || c.byExpiry.Len() != 0 || c.resultCount != 0 {
		t.Fatalf("the cache has %d keys, %d calls and %d results, want none",
			len(c.byKey), c.byExpiry.Len(), c.resultCount)
	}
}

// A retry that comes while the first call with its key is running does not get the error of that call. If the call
// fails, the retry is carried out in its place.
func TestWaitingRetryTakesOverFromFailedCall(t *testing.T) {
	c := newIdempotencyCache()
	oneRequest := make([]revocation.Request, 1)

	// The first call hangs until release is closed, and then fails.
	entered, release := make(chan struct{}), make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		_, _ = c.do(t.Context(), 0, "b", oneRequest, func() (writeProgress, error) {
			close(entered)
			<-release
			return failingWrite()
		})
	})
	<-entered

	// The retry must succeed.
	var calls int
	wg.Go(func() {
		countAndSucceed := func() (writeProgress, error) {
			calls++
			return successfulWrite()
		}
		if _, err := c.do(t.Context(), 0, "b", oneRequest, countAndSucceed); err != nil {
			t.Errorf("do(a caller that waits) = %v, want no error", err)
		}
	})

	// Another retry, whose context has ended, does not wait for the first call.
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := c.do(canceled, 0, "b", oneRequest, successfulWrite)
	if !errors.Is(err, context.Canceled) && err != nil {
		t.Errorf("do(a caller that gives up) = %v, want context.Canceled or no error", err)
	}
	close(release)
	wg.Wait()
	if calls > 1 {
		t.Fatalf("%d calls took over, want at most 1", calls)
	}
	if c.resultCount != 1 {
		t.Fatalf("the cache has %d results, want that of the retry", c.resultCount)
	}

	// The entry that was taken over expires like any other, and nothing of the failed call stays behind.
	c.sweep(3 * idempotencyTTL)
	if len(c.byKey) != 0 || c.byExpiry.Len() != 0 || c.resultCount != 0 {
		t.Errorf("sweep(3 * idempotencyTTL) leaves %d keys, %d calls and %d results, want none",
			len(c.byKey), c.byExpiry.Len(), c.resultCount)
	}
}

// A full idempotency cache refuses new keys until its results expire. If it evicted one early, a retry of that call
// would be written again.
func TestFullIdempotencyCacheRefusesNewKeysUntilResultsExpire(t *testing.T) {
	c := newIdempotencyCache()
	c.maxResults = 3 // results
	oneRequest := make([]revocation.Request, 1)

	// Three calls at time 0 fill the cache. It is still full at idempotencyTTL, and has room a nanosecond later.
	for _, key := range []string{"b", "c", "d"} {
		if _, err := c.do(t.Context(), 0, key, oneRequest, successfulWrite); err != nil {
			t.Fatalf("do(%s) = %v, want no error", key, err)
		}
	}
	if _, err := c.do(t.Context(), idempotencyTTL, "e", oneRequest, successfulWrite); !errors.Is(err, ErrBusy) {
		t.Fatalf("do(a fourth key) = %v, want ErrBusy", err)
	}
	if _, err := c.do(t.Context(), idempotencyTTL+1, "e", oneRequest, successfulWrite); err != nil {
		t.Fatalf("do(a fourth key, after ten minutes) = %v, want no error", err)
	}

	// Long after that, a sweep empties the cache.
	c.sweep(3 * idempotencyTTL)
	if c.resultCount != 0 || c.byExpiry.Len() != 0 {
		t.Fatalf("after the sweep the cache has %d results of %d calls, want none", c.resultCount, c.byExpiry.Len())
	}
}

// A check sees a write as soon as that has returned, while other writes, checks and sweeps run concurrently. No
// reservation is left at the end.
func TestAcknowledgedWriteIsSeenUnderConcurrency(t *testing.T) {
	n := testNode(t, Config{Clock: clock.System()})
	now := time.Now()

	var wg sync.WaitGroup
	// Four goroutines each revoke 300 tokens, check each right after its write, and sweep now and then.
	for w := range 4 {
		wg.Go(func() {
			for i := range 300 {
				jti := fmt.Sprintf("w%d-%d", w, i)
				r := revocation.Request{Match: match(t, "iss=i,jti="+jti), ExpiresAt: now.Add(time.Hour).UnixMilli()}
				results, _, err := n.Write(t.Context(), []revocation.Request{r}, WriteOptions{})
				if err != nil || results[0].Err != nil {
					t.Errorf("Write(%s) = %+v, %v; want no error", jti, results, err)
					return
				}

				const payload = `{"iss":"i","jti":%q,"iat":%d,"exp":%d}`
				c, err := revocation.ParseClaims(fmt.Appendf(nil, payload, jti, now.Unix(), now.Add(time.Hour).Unix()))
				if err != nil {
					t.Errorf("ParseClaims(%s) = %v, want no error", jti, err)
					return
				}
				if got := n.Check(c).Status; got != revocation.Revoked {
					t.Errorf("Check(%s) after its write = %s, want revoked", jti, got)
					return
				}
				if i%50 == 0 {
					n.table.Sweep(n.Now())
				}
			}
		})
	}
	wg.Wait()

	if pending := n.gate.Pending(); pending != 0 {
		t.Fatalf("gate.Pending() at the end = %d, want 0", pending)
	}
}

// Check allocates nothing, because it runs for every request of an application.
func TestCheckAllocatesNothing(t *testing.T) {
	n := testNode(t, Config{})
	mustWrite(t, n, deny(t, "j1"))
	mustWrite(t, n, revocation.Request{Match: match(t, "iss=i,sub=bob")})
	c := aliceToken(t, start, "")
	if allocs := testing.AllocsPerRun(100, func() { n.Check(c) }); allocs != 0 {
		t.Fatalf("Check allocates %v times, want 0", allocs)
	}
}

// unblockingClock plays another node whose clock is ahead: it overrides a block with an unblock that has a later
// timestamp. It is a clock only to get a hook, because a write reads the clock after it has merged its records.
type unblockingClock struct {
	clock.Clock
	mu        sync.Mutex
	node      *Node             // the node whose table gets the unblocks
	block     revocation.Record // the block to override
	remaining int               // how many more times to do so
}

// Mono overrides the block, if the table holds it and overrides remain, and then reads the clock.
func (c *unblockingClock) Mono() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.remaining > 0 {
		if stored, _, ok := c.node.table.Held(c.block, c.node.Now()); ok && stored.Class == revocation.ClassBlock {
			c.remaining--
			stored.Class = revocation.ClassUnblock
			stored.Value++
			_, _ = c.node.table.Merge(stored, 1, c.node.Now(), false)
		}
	}
	return c.Clock.Mono()
}

// A block that loses to a concurrent unblock is written again, up to maxRewrites times. If it still loses, it gets
// ErrSuperseded instead of an acknowledgement. The other requests of its call are not affected.
func TestBlockThatKeepsLosingIsReportedSuperseded(t *testing.T) {
	// losses is how often an unblock overrides alice's block: from never to twice more than the rewrites allow.
	for losses := range maxRewrites + 3 {
		clk := &unblockingClock{Clock: clocktest.New(start)}
		n := testNode(t, Config{Clock: clk})
		requests := []revocation.Request{
			{Match: match(t, "iss=i,sub=bob")},
			{Action: revocation.Block, Match: match(t, "iss=i,sub=alice")}, // the block that loses
			{Action: revocation.Block, Match: match(t, "iss=i,sub=carol")},
			{Action: revocation.Unblock, Match: match(t, "iss=i,sub=carol")},
		}

		// Tell the clock, which plays the other node, which record to override and how often.
		plan, err := n.plan(requests[1], nil, n.tick())
		if err != nil {
			t.Fatalf("plan: %v", err)
		}
		clk.mu.Lock()
		clk.node = n
		clk.block = n.table.Record(plan.Main())
		clk.remaining = losses
		clk.mu.Unlock()

		// The requests for bob and carol succeed however often alice's block loses.
		o := WriteOptions{IdempotencyKey: "k"}
		results, receipt, err := n.Write(t.Context(), requests, o)
		if err != nil || len(receipt.Positions) != 1 {
			t.Fatalf("%d losses: Write = %+v, %v; want a receipt with one position", losses, receipt, err)
		}
		if r := results[0]; r.Outcome != OutcomeRevoked || r.Rule.Value != start.UnixMilli() {
			t.Errorf("%d losses: result for bob = %+v, want revoked with a cutoff at the start", losses, r)
		}
		if results[3].Outcome != OutcomeUnblocked {
			t.Errorf("%d losses: result of carol's unblock = %+v, want unblocked", losses, results[3])
		}

		// alice's block is in force only if a rewrite was left after the last loss.
		c := aliceToken(t, start.Add(time.Second), "")
		if losses <= maxRewrites {
			if results[1].Err != nil || results[1].Outcome != OutcomeRevoked {
				t.Errorf("%d losses: result of alice's block = %+v, want revoked", losses, results[1])
			}
			if results[2].Outcome != OutcomeRevoked {
				t.Errorf("%d losses: result of carol's block = %+v, want revoked", losses, results[2])
			}
			wantStatus(t, n, c, revocation.Revoked)
		} else {
			if !errors.Is(results[1].Err, ErrSuperseded) || results[1].Outcome != 0 {
				t.Errorf("%d losses: result of alice's block = %+v, want ErrSuperseded", losses, results[1])
			}
			wantStatus(t, n, c, revocation.Active)

			// The failure is not cached, so a retry with the same key gets a new timestamp and wins.
			results, _, err = n.Write(t.Context(), requests, o)
			if err != nil || results[1].Err != nil {
				t.Errorf("%d losses: Write(retry) = %+v, %v; want no error for alice's block", losses, results, err)
			}
		}

		// The rewrites have not brought back carol's block, which her unblock in the same call had lifted.
		if v := n.Check(claimsWith(t, `"sub":"carol"`)); v.Status != revocation.Active {
			t.Errorf("%d losses: Check(carol, blocked and unblocked in one call) = %s, want Active", losses, v.Status)
		}
	}
}

// A retry of an acknowledged block, with the same idempotency key, does not undo an unblock that came after the block.
func TestRetriedBlockDoesNotUndoLaterUnblock(t *testing.T) {
	clk := clocktest.New(start)
	n := testNode(t, Config{Clock: clk})
	block := []revocation.Request{{Action: revocation.Block, Match: match(t, "iss=i,sub=alice")}}

	// The block and its first retry are each followed by an unblock.
	for range 2 {
		results, _, err := n.Write(t.Context(), block, WriteOptions{IdempotencyKey: "k"})
		if err != nil || results[0].Outcome != OutcomeRevoked {
			t.Fatalf("Write(block) = %+v, %v; want revoked", results, err)
		}
		clk.Advance(time.Second)
		mustWrite(t, n, revocation.Request{Action: revocation.Unblock, Match: match(t, "iss=i,sub=alice")})
	}
	wantStatus(t, n, aliceToken(t, start.Add(time.Second), ""), revocation.Active)

	// The last retry gets the cached result, and alice stays unblocked.
	results, _, err := n.Write(t.Context(), block, WriteOptions{IdempotencyKey: "k"})
	if err != nil || results[0].Outcome != OutcomeRevoked {
		t.Fatalf("Write(retry of the block) = %+v, %v; want revoked", results, err)
	}
	wantStatus(t, n, aliceToken(t, start.Add(time.Second), ""), revocation.Active)
}

// WriteOptions.Timing receives the ends of the phases of a write, in order. A retry that gets a cached result runs only
// the last phase.
func TestTimingHasThePhasesThatRan(t *testing.T) {
	n := testNode(t, Config{Clock: clock.System()})
	r := []revocation.Request{{Match: match(t, "iss=i,jti=1"), ExpiresAt: time.Now().Add(time.Hour).UnixMilli()}}

	var first, again Timing
	if _, _, err := n.Write(t.Context(), r, WriteOptions{Timing: &first, IdempotencyKey: "k"}); err != nil {
		t.Fatalf("Write: %v", err)
	}
	if !(0 < first.Validated && first.Validated <= first.Durable && first.Durable <= first.Confirmed) {
		t.Errorf("Timing = %+v, want 0 < Validated <= Durable <= Confirmed", first)
	}

	if _, _, err := n.Write(t.Context(), r, WriteOptions{Timing: &again, IdempotencyKey: "k"}); err != nil {
		t.Fatalf("Write: %v", err)
	}
	if again.Validated != 0 || again.Durable != 0 || again.Confirmed <= 0 {
		t.Errorf("Timing of the retry = %+v, want only Confirmed to be set", again)
	}
}

// eachRecord calls fn with each record of n that is live at now and its dot, until fn returns false.
func eachRecord(n *Node, now int64, fn func(revocation.Record, uint64) bool) {
	n.table.Select(revocation.Fingerprint{}, math.MaxInt, now, func(uint64) bool { return true }, fn)
}
