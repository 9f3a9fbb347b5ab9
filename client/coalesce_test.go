package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// revokeRecorder notes the revocation calls of a client.
type revokeRecorder struct {
	http.RoundTripper
	onBatch func(*http.Request) error // may hold a batch up or fail it

	mu          sync.Mutex
	singleCalls int
	batches     []*revokdv1.RevokeBatchRequest
}

func (p *revokeRecorder) RoundTrip(r *http.Request) (*http.Response, error) {
	switch path.Base(r.URL.Path) {
	case "Revoke":
		p.mu.Lock()
		p.singleCalls++
		p.mu.Unlock()
	case "RevokeBatch":
		body, err := io.ReadAll(r.Body)
		m := new(revokdv1.RevokeBatchRequest)
		if err := errors.Join(err, proto.Unmarshal(body, m)); err != nil {
			return nil, err
		}
		r = r.Clone(r.Context())
		r.Body = io.NopCloser(bytes.NewReader(body))
		p.mu.Lock()
		p.batches = append(p.batches, m)
		p.mu.Unlock()
		if p.onBatch != nil {
			if err := p.onBatch(r); err != nil {
				return nil, err
			}
		}
	}
	return p.RoundTripper.RoundTrip(r)
}

// busyClient returns a client whose revocations all join a batch, which waits until release is called or it is full.
func busyClient(t *testing.T, p *revokeRecorder) (c *Client, release func()) {
	t.Helper()
	cfg := Config{Addrs: []string{newServer(t, "127.0.0.1:0").addr}}
	c = openWrapped(t, cfg, func(next http.RoundTripper) http.RoundTripper {
		p.RoundTripper = next
		return p
	})
	c.coalescer.delay, c.coalescer.timeout = time.Hour, time.Hour
	for range coalesceAfter {
		c.coalescer.inFlight <- struct{}{}
	}
	return c, func() { <-c.coalescer.inFlight }
}

type revokeResult struct {
	Receipt
	err error
}

// enqueue starts a revocation, and returns when it has joined a batch.
func enqueue(ctx context.Context, t *testing.T, c *Client, m Match, o ...Option) <-chan revokeResult {
	t.Helper()
	queued := func() (n int) {
		c.coalescer.mu.Lock()
		defer c.coalescer.mu.Unlock()
		for _, b := range c.coalescer.open {
			n += len(b.items)
		}
		return n
	}
	before, done := queued(), make(chan revokeResult, 1)
	go func() {
		r, err := c.Revoke(ctx, m, o...)
		done <- revokeResult{r, err}
	}()
	waitFor(t, c, "the revocation has joined a batch", func() bool { return queued() != before })
	return done
}

func jtiMatch(id any) Match { return Match{"iss": "i", "jti": fmt.Sprint(id)} }

var inAnHour = ExpiresAt(time.Now().Add(time.Hour))

// Each item of a batch ends as its own call would have.
func TestBatchGivesEachItsOwnResult(t *testing.T) {
	t.Parallel()
	var p revokeRecorder
	c, release := busyClient(t, &p)
	denied := enqueue(t.Context(), t, c, jtiMatch("a"), inAnHour)
	user := enqueue(t.Context(), t, c, Match{"iss": "i", "sub": "bob"})
	expired := enqueue(t.Context(), t, c, jtiMatch("b"), ExpiresAt(time.Now().Add(-time.Hour)))
	invalid := enqueue(t.Context(), t, c, jtiMatch("c"), inAnHour, Comment(string(make([]byte, 300))))
	asked := false
	broad := enqueue(t.Context(), t, c, Match{"iss": "other"}, Confirm(func(Confirmation) bool {
		asked = true
		return true
	}))
	release()
	if r := <-denied; r.err != nil || r.Outcome != "revoked" || r.After == "" || !r.UsableAfter.IsZero() {
		t.Errorf("a token: %+v", r)
	}
	wantStatus(t, c, "a", revocation.Revoked)
	if r := <-user; r.err != nil || r.Outcome != "revoked" || r.UsableAfter.IsZero() {
		t.Errorf("a user: %+v", r)
	}
	if r := <-expired; r.err != nil || r.Outcome != "already_expired" || r.After != "" {
		t.Errorf("an expired token: %+v", r)
	}
	if r := <-invalid; connect.CodeOf(r.err) != connect.CodeInvalidArgument || kindOf(r.err) == "" {
		t.Errorf("a long comment: %+v", r)
	}
	if r := <-broad; r.err != nil || r.Outcome != "revoked" || !asked {
		t.Errorf("an issuer, asked %v: %+v", asked, r)
	}
	wantStatus(t, c, "c", revocation.Active)
	if len(p.batches) != 1 || len(p.batches[0].GetItems()) != 5 || p.singleCalls != 3 {
		t.Errorf("%d batches and %d single calls, want 1 and 3", len(p.batches), p.singleCalls)
	}
}

// Text that Protobuf cannot send is the caller's error, not an outage, and does not fail the rest of a batch.
func TestInvalidUTF8(t *testing.T) {
	t.Parallel()
	c, release := busyClient(t, new(revokeRecorder))
	_, bad := c.Revoke(t.Context(), jtiMatch("a\xff"), inAnHour)
	good := enqueue(t.Context(), t, c, jtiMatch("b"), inAnHour)
	release()
	if r := <-good; r.err != nil {
		t.Errorf("beside it in a batch: %v", r.err)
	}
	failure := func(_ Receipt, err error) error { return err }
	for name, err := range map[string]error{
		"Revoke":      bad,
		"RevokeToken": failure(c.RevokeToken(t.Context(), "a\xff")),
		"RevokeWho":   failure(c.RevokeWho(t.Context(), User("a\xff"))),
		"BlockWho":    failure(c.BlockWho(t.Context(), User("a\xff"))),
		"LogoutUser":  failure(c.LogoutUser(t.Context(), User("a\xff"))),
		"Comment":     failure(c.Revoke(t.Context(), jtiMatch("c"), inAnHour, Comment("a\xff"))),
	} {
		if connect.CodeOf(err) != connect.CodeInvalidArgument || errors.Is(err, ErrUnavailable) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestBatchLimits(t *testing.T) {
	t.Parallel()
	var p revokeRecorder
	c, release := busyClient(t, &p)
	var results []<-chan revokeResult
	for i := range 2 {
		results = append(results, enqueue(t.Context(), t, c, jtiMatch(-1-i), inAnHour, Acknowledged(AckLocal, 0)))
	}
	for i := range maxBatch {
		results = append(results, enqueue(t.Context(), t, c, jtiMatch(i), inAnHour))
	}
	if r := <-results[2]; r.err != nil { // a full batch does not wait
		t.Fatal(r.err)
	}
	release()
	for _, done := range append(results[:2], results[3:]...) {
		if r := <-done; r.err != nil || r.Outcome != "revoked" {
			t.Fatalf("%+v", r)
		}
	}
	if len(p.batches) != 2 || len(p.batches[0].GetItems()) != maxBatch || p.singleCalls != 0 ||
		p.batches[1].GetOptions().GetAck() != revokdv1.AckLevel_ACK_LEVEL_LOCAL {
		t.Errorf("%d single calls, and the batches %v", p.singleCalls, p.batches)
	}
}

// These calls would wait for an hour if they joined a batch.
func TestCallsThatGoAlone(t *testing.T) {
	t.Parallel()
	c, _ := busyClient(t, new(revokeRecorder))
	for i, o := range []Option{IdempotencyKey("k"), Acknowledged(AckAll, time.Second)} {
		if _, err := c.Revoke(t.Context(), jtiMatch(i), inAnHour, o); err != nil {
			t.Fatalf("Revoke: %v", err)
		}
	}
	short, cancel := context.WithTimeout(t.Context(), 900*time.Millisecond)
	defer cancel()
	if c.mayCoalesce(short, new(writeOptions)) {
		t.Error("a call with a short deadline may wait for a batch")
	}
}

// Whatever happens to a batch, its callers' revocations are made.
func TestFailedBatch(t *testing.T) {
	t.Parallel()
	silent := func(r *http.Request) error {
		<-r.Context().Done()
		return r.Context().Err()
	}
	for _, fault := range []string{"fails", "is silent", "loses its sender", "loses a caller"} {
		t.Run(fault, func(t *testing.T) {
			var p revokeRecorder
			c, release := busyClient(t, &p)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			contexts := []context.Context{t.Context(), t.Context(), t.Context()}
			senderLeft := make(chan struct{})
			switch fault {
			case "fails":
				p.onBatch = func(*http.Request) error { return io.ErrUnexpectedEOF }
			case "is silent":
				p.onBatch, c.coalescer.timeout = silent, time.Millisecond
			case "loses its sender":
				contexts[0], p.onBatch = ctx, func(r *http.Request) error {
					cancel()
					<-senderLeft
					return io.ErrUnexpectedEOF
				}
			case "loses a caller":
				contexts[1] = ctx
			}
			var results []<-chan revokeResult
			for i, ctx := range contexts {
				results = append(results, enqueue(ctx, t, c, jtiMatch(i), inAnHour))
			}
			if fault == "loses a caller" {
				cancel()
				waitFor(t, c, "the caller has returned", func() bool { return len(results[1]) == 1 })
			}
			release()
			for i, done := range results {
				r := <-done
				if i == 0 {
					close(senderLeft)
				}
				switch {
				case contexts[i] != ctx && r.err == nil:
					wantStatus(t, c, fmt.Sprint(i), revocation.Revoked)
				case contexts[i] != ctx, !errors.Is(r.err, context.Canceled), !errors.Is(r.err, ErrUnavailable):
					t.Errorf("caller %d: %+v", i, r)
				}
			}
			c.detached.drain()
			for i := range results {
				wantStatus(t, c, fmt.Sprint(i), revocation.Revoked)
			}
		})
	}
}

// Only the call of an idle client skips the batch. Beside another call, more callers may be about to follow.
func TestSecondCallOpensABatch(t *testing.T) {
	var q coalescer
	q.init()
	first, _ := q.join(t.Context(), nil, AckDefault)
	second, _ := q.join(t.Context(), nil, AckDefault)
	if first != nil || second == nil {
		t.Fatalf("the batches are %v and %v", first, second)
	}

	q.delay = time.Hour
	if !q.awaitTurn(t.Context(), second, AckDefault) {
		t.Error("the batch has no place beside the first call")
	}
}

// A caller reads its own write, in or out of a batch.
func TestConcurrentRevocations(t *testing.T) {
	t.Parallel()
	c := openReady(t, Config{Addrs: []string{newServer(t, "127.0.0.1:0").addr}})
	var callers sync.WaitGroup
	for caller := range 100 {
		callers.Go(func() {
			for i := range 10 {
				id := fmt.Sprint(caller, "-", i)
				_, err := c.Revoke(t.Context(), jtiMatch(id), inAnHour)
				if v := c.Check(aliceClaims(t, id)); err != nil || v.Status != revocation.Revoked {
					t.Errorf("%s is %s: %v", id, v.Status, err)
				}
			}
		})
	}
	callers.Wait()
	if n := len(c.coalescer.inFlight); n != 0 {
		t.Errorf("%d calls are still in flight", n)
	}
}
