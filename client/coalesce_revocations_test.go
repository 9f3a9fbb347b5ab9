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

	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// revokeRecorder is a transport that records the Revoke and RevokeBatch calls of a client.
type revokeRecorder struct {
	http.RoundTripper
	onBatch func(*http.Request) error // if set, runs before a batch is sent, and may delay or fail it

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

// busyClient returns a client that appears to have the maximum of calls in flight, so that its revocations join a
// batch. A batch is sent when it is full, or when release ends one of those calls.
func busyClient(t *testing.T, p *revokeRecorder) (c *Client, release func()) {
	t.Helper()
	cfg := Config{Addrs: []string{rig.NewServer(t, rig.AnyPort).Addr}}
	c = OpenWrapped(t, cfg, func(next http.RoundTripper) http.RoundTripper {
		p.RoundTripper = next
		return p
	})
	c.revocations.delay, c.revocations.timeout = time.Hour, time.Hour
	for range coalesceAfter {
		c.revocations.inFlight <- struct{}{}
	}
	return c, func() { <-c.revocations.inFlight }
}

// revokeResult is what a call of Revoke has returned.
type revokeResult struct {
	Receipt
	err error
}

// enqueue starts a revocation, and returns when it has joined a batch.
func enqueue(ctx context.Context, t *testing.T, c *Client, m Match, o ...Option) <-chan revokeResult {
	t.Helper()
	queued := func() (n int) {
		c.revocations.mu.Lock()
		defer c.revocations.mu.Unlock()
		for _, b := range c.revocations.open {
			n += len(b.items)
		}
		return n
	}

	before, done := queued(), make(chan revokeResult, 1)
	go func() {
		r, err := c.Revoke(ctx, m, o...)
		done <- revokeResult{r, err}
	}()
	WaitFor(t, c, "the revocation in a batch", func() bool { return queued() != before })
	return done
}

// jtiMatch returns the match for the token with this id.
func jtiMatch(id any) Match { return Match{"iss": "i", "jti": fmt.Sprint(id)} }

// inAnHour is the expiry for the revocations of token ids in these tests.
var inAnHour = ExpiresAt(time.Now().Add(time.Hour))

// Each revocation in a batch gets the result that a call of its own would have had. Items that the node refuses, or
// wants confirmed, are repeated as single calls.
func TestBatchGivesEachItsOwnResult(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		var p revokeRecorder
		c, release := busyClient(t, &p)

		// Queue five revocations that end differently, and send them as one batch.
		denied := enqueue(t.Context(), t, c, jtiMatch("a"), inAnHour)
		user := enqueue(t.Context(), t, c, Match{"iss": "i", "sub": "bob"})
		expired := enqueue(t.Context(), t, c, jtiMatch("b"), ExpiresAt(time.Now().Add(-time.Hour)))
		invalid := enqueue(t.Context(), t, c, jtiMatch("c"), inAnHour, Comment(string(make([]byte, 300)))) // too long
		asked := false
		broad := enqueue(t.Context(), t, c, Match{"iss": "other"}, Confirm(func(Confirmation) bool {
			asked = true
			return true
		}))
		release()

		if r := <-denied; r.err != nil || r.Outcome != "revoked" {
			t.Errorf("Revoke(token) = %+v, want the outcome revoked", r)
		} else if r.After == "" || !r.UsableAfter.IsZero() {
			t.Errorf("Revoke(token) = %+v, want a consistency token and no UsableAfter", r)
		}
		WantStatus(t, c, "a", revocation.Revoked)
		if r := <-user; r.err != nil || r.Outcome != "revoked" || r.UsableAfter.IsZero() {
			t.Errorf("Revoke(user) = %+v, want the outcome revoked and a UsableAfter", r)
		}
		if r := <-expired; r.err != nil || r.Outcome != "already_expired" || r.After != "" {
			t.Errorf("Revoke(expired token) = %+v, want the outcome already_expired and no consistency token", r)
		}
		if r := <-invalid; connect.CodeOf(r.err) != connect.CodeInvalidArgument || nodepool.KindOf(r.err) == "" {
			t.Errorf("Revoke(with a long comment) = %+v, want InvalidArgument with a kind", r)
		}
		if r := <-broad; r.err != nil || r.Outcome != "revoked" || !asked {
			t.Errorf("Revoke(issuer) = %+v, confirmation asked: %v, want revoked after a confirmation", r, asked)
		}
		WantStatus(t, c, "c", revocation.Active)

		if len(p.batches) != 1 || len(p.batches[0].GetItems()) != 5 {
			t.Errorf("the batches are %v, want one with 5 items", p.batches)
		}
		if p.singleCalls != 3 {
			t.Errorf("%d single calls, want 3: one for the invalid item, and two for the confirmed one", p.singleCalls)
		}
	})
}

// Protobuf cannot send invalid UTF-8. The caller gets InvalidArgument instead of an error that looks like an outage.
func TestInvalidUTF8IsInvalidArgument(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		c, release := busyClient(t, new(revokeRecorder))
		release() // so that no call waits for its turn

		failure := func(_ Receipt, err error) error { return err }
		for name, err := range map[string]error{
			"Revoke":      failure(c.Revoke(t.Context(), jtiMatch("a\xff"), inAnHour)),
			"RevokeToken": failure(c.RevokeToken(t.Context(), "a\xff")),
			"RevokeWho":   failure(c.RevokeWho(t.Context(), User("a\xff"))),
			"BlockWho":    failure(c.BlockWho(t.Context(), User("a\xff"))),
			"LogoutUser":  failure(c.LogoutUser(t.Context(), User("a\xff"))),
			"Comment":     failure(c.Revoke(t.Context(), jtiMatch("c"), inAnHour, Comment("a\xff"))),
		} {
			if connect.CodeOf(err) != connect.CodeInvalidArgument || errors.Is(err, ErrUnavailable) {
				t.Errorf("%s with invalid UTF-8 = %v, want InvalidArgument and not ErrUnavailable", name, err)
			}
		}
	})
}

// A revocation with invalid UTF-8 fails before it joins a batch, where it would make the whole batch impossible to
// send.
func TestInvalidUTF8DoesNotSpoilBatch(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		c, release := busyClient(t, new(revokeRecorder))

		_, err := c.Revoke(t.Context(), jtiMatch("a\xff"), inAnHour)
		if connect.CodeOf(err) != connect.CodeInvalidArgument || errors.Is(err, ErrUnavailable) {
			t.Errorf("Revoke with invalid UTF-8 = %v, want InvalidArgument and not ErrUnavailable", err)
		}

		good := enqueue(t.Context(), t, c, jtiMatch("b"), inAnHour)
		release()
		if r := <-good; r.err != nil {
			t.Errorf("Revoke(valid id) after an invalid one = %v, want success", r.err)
		}
	})
}

// A full batch is sent at once. Revocations with another acknowledgement level are not part of it, and go on waiting in
// a batch of their own.
//
// The test is not parallel: in real time, other tests can delay a batch, which is then rightly hedged.
func TestFullBatchIsSentWithoutOtherAckLevels(t *testing.T) {
	rig.InVirtualTime(t, func(t *testing.T) {
		var p revokeRecorder
		c, release := busyClient(t, &p)

		// Queue two revocations with AckLocal, and then a full batch with the default level.
		var results []<-chan revokeResult
		for i := range 2 {
			results = append(results, enqueue(t.Context(), t, c, jtiMatch(-1-i), inAnHour, Acknowledged(AckLocal, 0)))
		}
		for i := range maxBatch {
			results = append(results, enqueue(t.Context(), t, c, jtiMatch(i), inAnHour))
		}

		// The full batch, which begins at results[2], returns without release.
		if r := <-results[2]; r.err != nil {
			t.Fatalf("Revoke in the full batch = %v, want success", r.err)
		}
		release()
		for _, done := range append(results[:2], results[3:]...) {
			if r := <-done; r.err != nil || r.Outcome != "revoked" {
				t.Fatalf("Revoke = %+v, want the outcome revoked", r)
			}
		}

		if p.singleCalls != 0 {
			t.Errorf("%d single calls, want 0", p.singleCalls)
		}
		if len(p.batches) != 2 {
			t.Fatalf("the batches are %v, want 2", p.batches)
		}
		if n := len(p.batches[0].GetItems()); n != maxBatch {
			t.Errorf("the first batch has %d items, want %d", n, maxBatch)
		}
		if ack := p.batches[1].GetOptions().GetAck(); ack != revokdv1.AckLevel_ACK_LEVEL_LOCAL {
			t.Errorf("the second batch has the level %s, want ACK_LEVEL_LOCAL", ack)
		}
	})
}

// A revocation with an idempotency key or an acknowledgement timeout does not join a batch. If one did here, it would
// wait for an hour.
func TestCallsWithOwnKeyOrTimeoutSkipBatch(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		c, _ := busyClient(t, new(revokeRecorder))
		for i, o := range []Option{IdempotencyKey("k"), Acknowledged(AckAll, time.Second)} {
			if _, err := c.Revoke(t.Context(), jtiMatch(i), inAnHour, o); err != nil {
				t.Fatalf("Revoke with option %d = %v, want success", i, err)
			}
		}
	})
}

// A revocation whose deadline is near does not join a batch, which could take longer than the caller has.
func TestCallWithShortDeadlineSkipsBatch(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		c, _ := busyClient(t, new(revokeRecorder))

		short, cancel := context.WithTimeout(t.Context(), 900*time.Millisecond)
		defer cancel()
		if c.mayCoalesce(short, new(writeOptions)) {
			t.Error("mayCoalesce with a deadline in 900 ms = true, want false")
		}
	})
}

// All revocations of a batch take effect, even if the batch call fails or hangs, or one of its callers gives up. Only
// the caller that gave up gets an error.
func TestRevocationsSurviveFailedBatch(t *testing.T) {
	t.Parallel()
	silent := func(r *http.Request) error {
		<-r.Context().Done()
		return r.Context().Err()
	}
	for _, fault := range []string{"fails", "is silent", "loses its sender", "loses a caller"} {
		t.Run(fault, func(t *testing.T) {
			rig.InVirtualTime(t, func(t *testing.T) {
				var p revokeRecorder
				c, release := busyClient(t, &p)

				// There are three callers, of which the first sends the batch. A caller that gives up uses ctx.
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				contexts := []context.Context{t.Context(), t.Context(), t.Context()}
				senderLeft := make(chan struct{})
				switch fault {
				case "fails":
					p.onBatch = func(*http.Request) error { return io.ErrUnexpectedEOF }
				case "is silent":
					p.onBatch = silent
					c.revocations.timeout = time.Millisecond
				case "loses its sender":
					contexts[0] = ctx
					p.onBatch = func(r *http.Request) error {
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
					WaitFor(t, c, "the return of the caller", func() bool { return len(results[1]) == 1 })
				}
				release()

				for i, done := range results {
					r := <-done
					if i == 0 {
						close(senderLeft)
					}
					gaveUp := contexts[i] == ctx
					switch {
					case !gaveUp && r.err == nil:
						WantStatus(t, c, fmt.Sprint(i), revocation.Revoked)
					case !gaveUp:
						t.Errorf("caller %d: Revoke = %+v, want success", i, r)
					case !errors.Is(r.err, context.Canceled), !errors.Is(r.err, ErrUnavailable):
						t.Errorf("caller %d: Revoke = %+v, want context.Canceled and ErrUnavailable", i, r)
					}
				}

				// The revocation of a caller that gave up completes in the background.
				c.detached.drain()
				for i := range results {
					WantStatus(t, c, fmt.Sprint(i), revocation.Revoked)
				}
			})
		})
	}
}

// A revocation skips batching only if no other call is in flight. The second concurrent one opens a batch, because more
// callers may follow, but that batch need not wait for the first call to end.
func TestSecondCallOpensABatch(t *testing.T) {
	var q coalescer[Ack, any, any]
	q.init()
	first, _ := q.join(t.Context(), nil, AckDefault)
	second, _ := q.join(t.Context(), nil, AckDefault)
	if first != nil || second == nil {
		t.Fatalf("join returned the batches %v and %v, want none for the first call and one for the second",
			first, second)
	}

	// The first call never ends, and the delay does not pass. The batch must get its turn all the same.
	q.delay = time.Hour
	if !q.awaitTurn(t.Context(), second, AckDefault) {
		t.Error("awaitTurn with one call in flight = false, want true")
	}
}

// A batch is sent after its delay, even if it is not full and none of the calls in flight ends.
func TestBatchIsSentAfterItsDelay(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		c, _ := busyClient(t, new(revokeRecorder))
		c.revocations.delay = time.Millisecond

		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if _, err := c.Revoke(ctx, jtiMatch("a"), inAnHour); err != nil {
			t.Fatalf("Revoke on a busy client = %v, want success", err)
		}
		WantStatus(t, c, "a", revocation.Revoked)
	})
}

// Each of many concurrent callers sees its own revocation as soon as Revoke returns, whether or not it was batched.
func TestConcurrentCallersSeeOwnRevocations(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		c := OpenReady(t, Config{Addrs: []string{rig.NewServer(t, rig.AnyPort).Addr}})

		var callers sync.WaitGroup
		for caller := range 100 {
			callers.Go(func() {
				for i := range 10 {
					id := fmt.Sprint(caller, "-", i)
					_, err := c.Revoke(t.Context(), jtiMatch(id), inAnHour)
					if v := c.Check(rig.AliceClaims(t, id)); err != nil || v.Status != revocation.Revoked {
						t.Errorf("Revoke(%s) = %v, then Check = %s, want success and Revoked", id, err, v.Status)
					}
				}
			})
		}
		callers.Wait()

		if n := len(c.revocations.inFlight); n != 0 {
			t.Errorf("%d calls are still in flight, want 0", n)
		}
	})
}
