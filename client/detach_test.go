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

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// writeGate holds the revoking calls of a client back until open is closed.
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

func gatedClient(t *testing.T, s *server, log *logBuffer) (c *Client, release func()) {
	t.Helper()
	open := make(chan struct{})
	c = openWrapped(t, Config{Addrs: []string{s.addr}, Logger: log.logger()},
		func(next http.RoundTripper) http.RoundTripper { return writeGate{next, open} })
	return c, func() { close(open) }
}

func cancelledContext() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

const callerLeftMessage = "after its caller left"

func TestRevocationOutlivesItsCaller(t *testing.T) {
	t.Parallel()
	for name, write := range map[string]func(*Client, context.Context, Who, ...Option) (Receipt, error){
		"logout": (*Client).LogoutUser, "revoke": (*Client).RevokeWho, "block": (*Client).BlockWho,
	} {
		for _, end := range []string{"cancelled before", "cancelled", "expired before", "expired"} {
			t.Run(name+" "+end, func(t *testing.T) {
				t.Parallel()
				s, log := newServer(t, "127.0.0.1:0"), new(logBuffer)
				c, release := gatedClient(t, s, log)
				limits := map[string]time.Duration{"cancelled": time.Hour, "expired": 20 * time.Millisecond}
				ctx, cancel := context.WithTimeout(t.Context(), limits[end])
				defer cancel()
				switch end {
				case "cancelled before":
					ctx = cancelledContext()
				case "cancelled":
					time.AfterFunc(20*time.Millisecond, cancel)
				}
				token, user := aliceClaims(t, "a"), []byte("alice")
				_, err := write(c, ctx, Who{Issuer: "i", User: unsafe.String(&user[0], len(user))})
				<-ctx.Done()
				if !errors.Is(err, errWriteContinues) || !errors.Is(err, ErrUnavailable) || !errors.Is(err, ctx.Err()) {
					t.Errorf("the caller gets %v", err)
				}
				copy(user, "carol") // as fiber reuses the memory of a request
				release()
				_ = c.Close()
				if v := s.node.Check(token); v.Status != revocation.Revoked || log.count(callerLeftMessage) > 0 {
					t.Errorf("after Close the token is %s, and the log is\n%s", v.Status, log)
				}
			})
		}
	}
}

// The options of a revocation are not part of its encoding, because a batch has its own.
func TestOptionsOutliveTheirCaller(t *testing.T) {
	t.Parallel()
	key := []byte("first")
	_, o := applyOptions([]Option{IdempotencyKey(unsafe.String(&key[0], len(key)))})
	copy(key, "other")
	if o.GetIdempotencyKey() != "first" {
		t.Errorf("the key is %q", o.GetIdempotencyKey())
	}
}

func TestOnlyUnheardFailuresAreLogged(t *testing.T) {
	t.Parallel()
	var log logBuffer
	c, release := gatedClient(t, newServer(t, "127.0.0.1:0"), &log)
	_, _ = c.Logout(cancelledContext(), "canary")
	release()
	_, err := c.Logout(t.Context(), "canary")
	_ = c.Close()
	if err == nil || log.count(callerLeftMessage) != 1 || log.count("canary") > 0 {
		t.Errorf("%v, and the log is\n%s", err, &log)
	}
}

func TestUnblockStaysCancellableAndInOrder(t *testing.T) {
	t.Parallel()
	s, alice := newServer(t, "127.0.0.1:0"), Who{Issuer: "i", User: "alice"}
	c, release := gatedClient(t, s, new(logBuffer))
	_, _ = c.BlockWho(cancelledContext(), alice)
	if _, err := c.UnblockWho(cancelledContext(), alice); !errors.Is(err, context.Canceled) || errors.Is(err, errWriteContinues) {
		t.Errorf("a cancelled unblock: %v", err)
	}
	time.AfterFunc(100*time.Millisecond, release)
	r, err := c.UnblockWho(t.Context(), alice)
	_ = c.Close()
	if v := s.node.Check(aliceClaims(t, "a")); err != nil || v.Rule.Class == revocation.ClassBlock {
		t.Errorf("%s, %v, and the token is %s", r.Outcome, err, v.Status)
	}
}

func TestDetachedWritesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log logBuffer
		c := unopenedClient(t, Config{Logger: log.logger()})
		silent := func(ctx context.Context, _ *revokdv1.LogoutRequest) (Receipt, error) {
			<-ctx.Done()
			return Receipt{}, ctx.Err()
		}
		for i := range maxDetached + 1 {
			_, err := detach(cancelledContext(), c, new(revokdv1.LogoutRequest), silent)
			if errors.Is(err, errWriteContinues) != (i < maxDetached) {
				t.Fatalf("write %d: %v", i, err)
			}
		}
		time.Sleep(detachedTimeout)
		synctest.Wait()
		if n := log.count(callerLeftMessage); n != maxDetached+1 {
			t.Errorf("%d failures are logged", n)
		}
		go func() { _, _ = detach(t.Context(), c, new(revokdv1.LogoutRequest), silent) }()
		synctest.Wait()
		c.detached.drain() // ends although that caller would wait for ever
	})
}

// BenchmarkDetach measures what detach adds to the encoding of a request, which every call needs.
func BenchmarkDetach(b *testing.B) {
	c := &Client{detached: detachedWrites{running: map[*detachedWrite]struct{}{}}}
	match, _ := Match{"iss": "https://issuer.example", "jti": "0123456789abcdef"}.proto()
	req := &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Match{Match: match}, ExpiresAt: timestampOrNil(time.Now())}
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
