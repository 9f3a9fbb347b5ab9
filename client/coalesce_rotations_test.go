package client

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// busyRotator is a client that appears to have the maximum of rotations in flight, so that further ones join a batch.
// It is also that client's transport, and counts the batches.
type busyRotator struct {
	*Client
	next    http.RoundTripper
	onBatch func(*http.Request) (*http.Response, error) // if set, takes the place of next for batches
	batches atomic.Int32

	// After the first enqueue, single calls wait until allowSingles is closed. So no hedge overtakes a batch.
	enqueued     atomic.Bool
	allowSingles chan struct{}
	turns        sync.Map // a semaphore for each request body: see rotateOnce
}

func newBusyRotator(t *testing.T) *busyRotator {
	t.Helper()
	b := &busyRotator{allowSingles: make(chan struct{})}
	cfg := Config{Addrs: []string{rig.NewServer(t, rig.AnyPort).Addr}}
	b.Client = OpenWrapped(t, cfg, func(next http.RoundTripper) http.RoundTripper {
		b.next = next
		return b
	})
	b.rotations.delay = time.Hour
	for range coalesceAfter {
		b.rotations.inFlight <- struct{}{}
	}
	return b
}

func (b *busyRotator) RoundTrip(r *http.Request) (*http.Response, error) {
	switch path.Base(r.URL.Path) {
	case "Rotate":
		if b.enqueued.Load() {
			select {
			case <-b.allowSingles:
				return b.rotateOnce(r)
			case <-r.Context().Done():
				return nil, r.Context().Err()
			}
		}
	case "RotateBatch":
		b.batches.Add(1)
		if b.onBatch != nil {
			return b.onBatch(r)
		}
	}
	return b.next.RoundTrip(r)
}

// rotateOnce passes on the single calls for a token in turn, until one succeeds. A caller's hedge can overlap the call
// that replaces its canceled batch, and the response "repeated" to the later one could otherwise arrive first.
func (b *busyRotator) rotateOnce(r *http.Request) (*http.Response, error) {
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	stored, _ := b.turns.LoadOrStore(string(body), make(chan struct{}, 1))
	turn := stored.(chan struct{})
	select {
	case turn <- struct{}{}:
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}

	res, err := b.next.RoundTrip(r)
	if err != nil || res.StatusCode != http.StatusOK {
		<-turn
	}
	return res, err
}

// rotateResult is what a call of Rotate has returned.
type rotateResult struct {
	Rotation
	err error
}

// enqueue starts a rotation, and returns when it has joined the batch.
func (b *busyRotator) enqueue(ctx context.Context, t *testing.T, token string) <-chan rotateResult {
	t.Helper()
	queued := func() (n int) {
		b.rotations.mu.Lock()
		defer b.rotations.mu.Unlock()
		for _, open := range b.rotations.open {
			n += len(open.items)
		}
		return n
	}

	before, done := queued(), make(chan rotateResult, 1)
	b.enqueued.Store(true)
	go func() {
		ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
		defer cancel()
		r, err := b.Rotate(ctx, token)
		done <- rotateResult{r, err}
	}()
	WaitFor(t, b.Client, "the rotation in a batch", func() bool { return queued() != before })
	return done
}

// send lets the batch go.
func (b *busyRotator) send() { <-b.rotations.inFlight }

// rotateUnbatched has a rotation make its own call. No batch may be open.
func (b *busyRotator) rotateUnbatched(ctx context.Context, token string) (Rotation, error) {
	<-b.rotations.inFlight
	defer func() { b.rotations.inFlight <- struct{}{} }()
	return b.Rotate(ctx, token)
}

// refreshToken returns a generation of a session.
func refreshToken(t *testing.T, sid string, gen int) string {
	t.Helper()
	return rig.SignToken(t, rig.IssuerSecret, jwt.MapClaims{"sid": sid, "gen": gen})
}

// wantOutcome fails the test unless each rotation succeeds with an outcome.
func wantOutcome(t *testing.T, want string, results ...<-chan rotateResult) {
	t.Helper()
	for i, done := range results {
		if r := <-done; r.err != nil || r.Outcome != want {
			t.Errorf("Rotate(token %d) = %+v, %v, want the outcome %s", i, r.Rotation, r.err, want)
		}
	}
}

// One batch has a token of each kind, good and bad. Each gets what a single call gives for a token of that kind.
func TestBatchedRotationsEqualSingleOnes(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		b, now := newBusyRotator(t), time.Now().Unix()

		// after returns generation 0 of a new session in which these generations have been presented.
		after := func(generations ...int) string {
			sid := rand.Text()
			for _, gen := range generations {
				_, err := b.rotateUnbatched(t.Context(), refreshToken(t, sid, gen))
				if errors.Is(err, ErrUnavailable) {
					t.Fatalf("Rotate(generation %d) = %v, want an outcome", gen, err)
				}
			}
			return refreshToken(t, sid, 0)
		}
		tokens := func() map[string]string {
			return map[string]string{
				"new": after(), "repeated": after(0), "reused": after(0, 1), "revoked": after(0, 1, 0),
				"empty": "", "malformed": "a.b.c",
				"forged":         rig.SignToken(t, "another"+rig.IssuerSecret, nil),
				"expired":        rig.SignToken(t, rig.IssuerSecret, jwt.MapClaims{"exp": now - 3600}),
				"not valid yet":  rig.SignToken(t, rig.IssuerSecret, jwt.MapClaims{"nbf": now + 600}),
				"too long-lived": rig.SignToken(t, rig.IssuerSecret, jwt.MapClaims{"exp": now + 1e6}),
			}
		}
		describe := func(r Rotation, err error) string {
			return fmt.Sprintf("%q, generation %d, ack %v, consistency token %v, code %v, kind %q, error %v",
				r.Outcome, r.Next.Gen, r.Receipt.Ack, r.Receipt.After != "", connect.CodeOf(err),
				nodepool.KindOf(err), err)
		}
		want := map[string]string{}
		for kind, token := range tokens() {
			want[kind] = describe(b.rotateUnbatched(t.Context(), token))
		}

		results := map[string]<-chan rotateResult{}
		for kind, token := range tokens() {
			results[kind] = b.enqueue(t.Context(), t, token)
		}
		b.send()

		for kind, done := range results {
			r := <-done
			if got := describe(r.Rotation, r.err); got != want[kind] {
				t.Errorf("Rotate(%s) in a batch = %s, want %s", kind, got, want[kind])
			}
		}
	})
}

// Two browser tabs renew at once. One spends the token, and the other gets the same successor.
func TestSameTokenTwiceInBatch(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		b, token := newBusyRotator(t), rig.SignToken(t, rig.IssuerSecret, nil)
		first, second := b.enqueue(t.Context(), t, token), b.enqueue(t.Context(), t, token)
		b.enqueue(t.Context(), t, "another token")
		b.send()

		x := <-first
		close(b.allowSingles)
		if y := <-second; x.Outcome != "rotated" || y.Outcome != "repeated" || x.Next != y.Next {
			t.Errorf("Rotate twice = %+v and %+v, want rotated and repeated, with the same successor", x, y)
		}
	})
}

// A caller that leaves before its batch is sent keeps its token.
func TestBatchLeavesOutCanceledRotation(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		b, token := newBusyRotator(t), refreshToken(t, rand.Text(), 0)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		left := b.enqueue(ctx, t, token)
		second := b.enqueue(t.Context(), t, refreshToken(t, rand.Text(), 0))
		third := b.enqueue(t.Context(), t, refreshToken(t, rand.Text(), 0))

		cancel()
		if r := <-left; !errors.Is(r.err, context.Canceled) || !errors.Is(r.err, ErrUnavailable) {
			t.Errorf("Rotate with a canceled context = %v, want context.Canceled and ErrUnavailable", r.err)
		}
		b.send()

		wantOutcome(t, "rotated", second, third)
		close(b.allowSingles)
		if r, err := b.rotateUnbatched(t.Context(), token); r.Outcome != "rotated" {
			t.Errorf("Rotate(token of the canceled call) = %+v, %v, want the outcome rotated", r, err)
		}
	})
}

// A batch ends when any of its callers leaves. If it went on, as behind a token whose issuer is slow, it could present
// that caller's token after two more renewals, and so end the session. The other callers still get their successors.
func TestRotationBatchEndsWithAnyCaller(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		for leaver := range 2 {
			b := newBusyRotator(t)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			contexts := []context.Context{t.Context(), t.Context()}
			contexts[leaver] = ctx
			var results []<-chan rotateResult
			for _, ctx := range contexts {
				results = append(results, b.enqueue(ctx, t, refreshToken(t, rand.Text(), 0)))
			}

			b.onBatch = func(r *http.Request) (*http.Response, error) {
				cancel()
				<-r.Context().Done()
				close(b.allowSingles)
				return nil, r.Context().Err()
			}
			b.send()
			wantOutcome(t, "rotated", results[1-leaver])
		}
	})
}

// Whatever becomes of a batch, each caller gets its successor, and the batch ends without being sent again.
func TestRotationsSurviveFailedBatch(t *testing.T) {
	t.Parallel()
	for fault, outcome := range map[string]string{
		"is lost": "rotated", "is silent": "rotated", "is forbidden": "rotated", "loses its response": "repeated",
	} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			rig.InVirtualTime(t, func(t *testing.T) {
				b := newBusyRotator(t)
				b.onBatch = func(r *http.Request) (*http.Response, error) {
					allow := sync.OnceFunc(func() { close(b.allowSingles) })
					defer allow()
					switch fault {
					case "is silent":
						allow()
						<-r.Context().Done()
					case "is forbidden":
						return &http.Response{StatusCode: http.StatusForbidden, Body: http.NoBody}, nil
					case "loses its response":
						if res, err := b.next.RoundTrip(r); err == nil {
							_ = res.Body.Close()
						}
					}
					return nil, io.ErrClosedPipe
				}
				first := b.enqueue(t.Context(), t, refreshToken(t, rand.Text(), 0))
				second := b.enqueue(t.Context(), t, refreshToken(t, rand.Text(), 0))
				b.send()

				wantOutcome(t, outcome, first, second)
				WaitFor(t, b.Client, "the end of the batch", func() bool { return len(b.rotations.inFlight) == 1 })
				if n := b.batches.Load(); n != 1 {
					t.Errorf("the client sent %d batches, want 1", n)
				}
			})
		})
	}
}

// A node refuses an item for now while it fetches the issuer's keys. That item gets a single call, which waits.
func TestTemporarilyRefusedRotationGetsOwnCall(t *testing.T) {
	item := &revokdv1.RotateResult{Error: &revokdv1.ItemError{Code: "unavailable"}}
	if got := itemResult(item, new(revokdv1.Receipt)); got != (rotationResult{}) {
		t.Errorf("itemResult(unavailable) = %+v, want none", got)
	}
}

// A rotation makes its own call if a batch could harm it, or it the batch.
func TestRotationsThatSkipBatch(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		b := newBusyRotator(t)
		urgent, cancel := context.WithTimeout(t.Context(), 900*time.Millisecond)
		defer cancel()

		_, _ = b.Rotate(t.Context(), strings.Repeat("huge", maxBatchedBytes))
		_, _ = b.Rotate(urgent, "short deadline")
		if n := len(b.rotations.open); n != 0 {
			t.Errorf("the rotations opened %d batches, want 0", n)
		}
	})
}

// Many callers renew their sessions, and then reuse a token. Each gets its own successors, and sees its session revoked
// as soon as Rotate has reported the reuse.
func TestConcurrentRotations(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		c := OpenReady(t, Config{Addrs: []string{rig.NewServer(t, rig.AnyPort).Addr}})

		var callers sync.WaitGroup
		for caller := range 100 {
			callers.Go(func() {
				sid := rand.Text()
				for gen := range 2 + caller%5 {
					r, err := c.Rotate(t.Context(), refreshToken(t, sid, gen))
					if err != nil || r.Next.SID != sid || r.Next.Gen != gen+1 {
						t.Errorf("Rotate(generation %d of %s) = %+v, %v, want its successor", gen, sid, r.Next, err)
					}
				}

				access := rig.AliceClaims(t, "access")
				_ = access.Set("sid", revocation.String(sid)) // the check shows a failure
				_, err := c.Rotate(t.Context(), refreshToken(t, sid, 0))
				if v := c.Check(access); !errors.Is(err, ErrReused) || v.Status != revocation.Revoked {
					t.Errorf("Rotate(spent token) = %v, then Check = %s, want ErrReused and Revoked", err, v.Status)
				}
			})
		}
		callers.Wait()
	})
}
