package client

import (
	"context"
	"errors"
	"net/http"
	"path"
	"slices"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/rig"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// writeGate is a transport that holds back logouts, revocations and blocks until open is closed.
type writeGate struct {
	http.RoundTripper
	open chan struct{}
}

func (g writeGate) RoundTrip(r *http.Request) (*http.Response, error) {
	if slices.Contains([]string{"Logout", "Revoke", "Block"}, path.Base(r.URL.Path)) {
		select {
		case <-g.open:
		case <-r.Context().Done():
			return nil, r.Context().Err()
		}
	}
	return g.RoundTripper.RoundTrip(r)
}

// gatedClient returns a client whose logouts, revocations and blocks do not reach the node until release is called.
func gatedClient(t *testing.T, s *rig.Server, log *logtest.Buffer) (c *Client, release func()) {
	t.Helper()
	open := make(chan struct{})
	c = OpenWrapped(t, Config{Addrs: []string{s.Addr}, Logger: rig.LoggerTo(log)},
		func(next http.RoundTripper) http.RoundTripper { return writeGate{next, open} })
	return c, func() { close(open) }
}

// cancelledContext returns a context that has already ended.
func cancelledContext() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

// callerLeftMessage is part of the log line for a write that fails after its caller has stopped waiting.
const callerLeftMessage = "after its caller left"

// A logout, revocation or block takes effect even if its context is cancelled or expires, before or during the call.
// The caller is told that the write goes on, and may reuse the memory of its arguments.
func TestRevocationOutlivesItsCaller(t *testing.T) {
	t.Parallel()
	for name, write := range map[string]func(*Client, context.Context, Who, ...Option) (Receipt, error){
		"logout": (*Client).LogoutUser, "revoke": (*Client).RevokeWho, "block": (*Client).BlockWho,
	} {
		for _, end := range []string{"cancelled before", "cancelled", "expired before", "expired"} {
			t.Run(name+" "+end, func(t *testing.T) {
				t.Parallel()
				rig.InVirtualTime(t, func(t *testing.T) {
					s, log := rig.NewServer(t, rig.AnyPort), new(logtest.Buffer)
					c, release := gatedClient(t, s, log)

					// In the two "before" cases the limit is 0.
					limits := map[string]time.Duration{"cancelled": time.Hour, "expired": 20 * time.Millisecond}
					ctx, cancel := context.WithTimeout(t.Context(), limits[end])
					defer cancel()
					switch end {
					case "cancelled before":
						ctx = cancelledContext()
					case "cancelled":
						time.AfterFunc(20*time.Millisecond, cancel)
					}

					// The gate is closed, so the call can only end with its context.
					token, user := rig.AliceClaims(t, "a"), []byte("alice")
					_, err := write(c, ctx, Who{Issuer: "i", User: unsafe.String(&user[0], len(user))})
					<-ctx.Done()
					if !errors.Is(err, errWriteContinues) || !errors.Is(err, ErrUnavailable) ||
						!errors.Is(err, ctx.Err()) {
						t.Errorf("the write = %v, want errWriteContinues, ErrUnavailable and %v", err, ctx.Err())
					}

					// Overwrite the user id, as fiber does when it reuses a request, and only then let the write
					// through.
					copy(user, "carol")
					release()
					_ = c.Close() // waits for the write
					if v := s.Node.Check(token); v.Status != revocation.Revoked {
						t.Errorf("Check on the node after Close = %s, want Revoked", v.Status)
					}
					if log.Count(callerLeftMessage) > 0 {
						t.Errorf("the log reports a failed write, want none:\n%s", log)
					}
				})
			})
		}
	}
}

// The idempotency key is copied when the options are applied. A write may go on after its call has returned, and the
// caller may then reuse the string's memory, as fiber does.
func TestIdempotencyKeyIsCopied(t *testing.T) {
	t.Parallel()
	key := []byte("first")
	_, o := applyOptions([]Option{IdempotencyKey(unsafe.String(&key[0], len(key)))})
	copy(key, "other")
	if o.GetIdempotencyKey() != "first" {
		t.Errorf("the key after the caller has overwritten it = %q, want first", o.GetIdempotencyKey())
	}
}

// A failed write is logged only if its caller has left and so cannot see the error. The log does not contain the token.
func TestFailureIsLoggedOnlyIfCallerLeft(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		var log logtest.Buffer
		c, release := gatedClient(t, rig.NewServer(t, rig.AnyPort), &log)

		// Both logouts fail, because the token is malformed. Only the second caller waits for the result.
		_, _ = c.Logout(cancelledContext(), "canary")
		release()
		_, err := c.Logout(t.Context(), "canary")
		_ = c.Close()

		if err == nil {
			t.Error("Logout(malformed token) = nil, want an error")
		}
		if log.Count(callerLeftMessage) != 1 || log.Count("canary") > 0 {
			t.Errorf("want one failure in the log, without the token; got:\n%s", &log)
		}
	})
}

// Unlike a block, an unblock ends with its context instead of going on in the background.
func TestUnblockEndsWithItsContext(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s, alice := rig.NewServer(t, rig.AnyPort), Who{Issuer: "i", User: "alice"}
		c, release := gatedClient(t, s, new(logtest.Buffer))
		defer release() // Close waits for the block

		_, _ = c.BlockWho(cancelledContext(), alice) // goes on in the background, held up by the gate
		_, err := c.UnblockWho(cancelledContext(), alice)
		if !errors.Is(err, context.Canceled) || errors.Is(err, errWriteContinues) {
			t.Errorf("UnblockWho with a cancelled context = %v, want context.Canceled and not errWriteContinues", err)
		}
	})
}

// An unblock waits for an earlier block that is still running, which would otherwise overtake it and leave the user
// blocked.
func TestUnblockWaitsForEarlierBlock(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s, alice := rig.NewServer(t, rig.AnyPort), Who{Issuer: "i", User: "alice"}
		c, release := gatedClient(t, s, new(logtest.Buffer))
		_, _ = c.BlockWho(cancelledContext(), alice) // goes on in the background, held up by the gate

		// A first unblock gives up. That must not make the client forget the running block.
		if _, err := c.UnblockWho(cancelledContext(), alice); !errors.Is(err, context.Canceled) {
			t.Errorf("UnblockWho with a cancelled context = %v, want context.Canceled", err)
		}

		// Unblock again while the block is still held up.
		time.AfterFunc(100*time.Millisecond, release)
		r, err := c.UnblockWho(t.Context(), alice)
		_ = c.Close()
		if v := s.Node.Check(rig.AliceClaims(t, "a")); err != nil || v.Rule.Class == revocation.ClassBlock {
			t.Errorf("UnblockWho = %s, %v, then Check = %s, want success and no block", r.Outcome, err, v.Status)
		}
	})
}

// At most maxDetached writes outlive their callers, each for at most detachedTimeout. So a silent node can neither pile
// up goroutines nor hold up Close for ever.
func TestDetachedWritesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log logtest.Buffer
		c := &Client{cfg: Config{adviceLog: rig.LoggerTo(&log)}}
		c.detached.running = make(map[*detachedWrite]struct{})
		silent := func(ctx context.Context, _ *revokdv1.LogoutRequest) (Receipt, error) {
			<-ctx.Done()
			return Receipt{}, ctx.Err()
		}

		// The write beyond the limit ends with its context.
		for i := range maxDetached + 1 {
			_, err := detach(cancelledContext(), c, new(revokdv1.LogoutRequest), silent)
			if errors.Is(err, errWriteContinues) != (i < maxDetached) {
				t.Fatalf("write %d: detach = %v, want errWriteContinues for exactly the first %d", i, err, maxDetached)
			}
		}

		time.Sleep(detachedTimeout) // virtual time
		synctest.Wait()
		if n := log.Count(callerLeftMessage); n != maxDetached+1 {
			t.Errorf("%d failures are logged, want %d", n, maxDetached+1)
		}

		// Close calls drain, which must return even if the context of a running write never ends.
		go func() { _, _ = detach(t.Context(), c, new(revokdv1.LogoutRequest), silent) }()
		synctest.Wait()
		c.detached.drain()
	})
}

// BenchmarkDetach measures what detach adds to the encoding of a request, which every call needs.
func BenchmarkDetach(b *testing.B) {
	c := &Client{detached: detachedWrites{running: map[*detachedWrite]struct{}{}}}
	match, _ := Match{"iss": "https://issuer.example", "jti": "0123456789abcdef"}.proto()
	req := &revokdv1.RevokeRequest{
		Target: &revokdv1.RevokeRequest_Match{Match: match}, ExpiresAt: timestampOrNil(time.Now()),
	}
	send := func(_ context.Context, req *revokdv1.RevokeRequest) (Receipt, error) {
		_, err := proto.Marshal(req)
		return Receipt{}, err
	}

	b.Run("without", func(b *testing.B) {
		for b.Loop() {
			_, _ = send(b.Context(), req)
		}
	})
	b.Run("with", func(b *testing.B) {
		for b.Loop() {
			_, _ = detach(b.Context(), c, req, send)
		}
	})
}
