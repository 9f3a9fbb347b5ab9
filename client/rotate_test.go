package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/transport"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// startSession rotates a first refresh token, r0, with a grace period of a minute. The token has neither sid nor jti,
// so its rotation starts a session.
func startSession(t *testing.T, c *Client) (r0 string, first Rotation) {
	t.Helper()
	r0 = rig.SignToken(t, rig.IssuerSecret, nil)
	first, err := c.Rotate(t.Context(), "Bearer "+r0, Grace(time.Minute))
	if err != nil || first.Outcome != "rotated" {
		t.Fatalf("Rotate(r0) = %+v, %v, want the outcome rotated", first, err)
	}
	return r0, first
}

// secondToken returns the refresh token of generation 1, which an issuer makes from the result of the first rotation.
func secondToken(t *testing.T, next Next) string {
	t.Helper()
	return rig.SignToken(t, rig.IssuerSecret, jwt.MapClaims{"sid": next.SID, "gen": 1, "auth_time": next.AuthTime})
}

// Rotate gives each refresh token the claims of its successor: the next generation of the same session.
func TestRotateAdvancesGeneration(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c, ctx := OpenReady(t, Config{Addrs: []string{s.Addr}}), t.Context()

		_, first := startSession(t, c)
		if first.Next.Gen != 1 || first.Receipt.After == "" {
			t.Fatalf("Rotate(r0) = %+v, want generation 1 and a consistency token", first)
		}
		r1 := secondToken(t, first.Next)
		if r, err := c.Rotate(ctx, r1); err != nil || r.Next != (Next{first.Next.SID, 2, first.Next.AuthTime}) {
			t.Fatalf("Rotate(r1) = %+v, %v, want generation 2 of the same session and auth_time", r, err)
		}
	})
}

// A refresh token that is presented again within the grace period gets the same successor, and does not count as
// reused.
func TestRotateRepeatsResultWithinGracePeriod(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c, ctx := OpenReady(t, Config{Addrs: []string{s.Addr}}), t.Context()
		r0, first := startSession(t, c)

		again, err := c.RotateVerified(ctx, r0, Grace(time.Minute))
		if err != nil || again.Outcome != "repeated" || again.Next != first.Next {
			t.Fatalf("RotateVerified(r0) within the grace period = %+v, %v, want repeated with %+v",
				again, err, first.Next)
		}
	})
}

// Reusing a refresh token after its successor was rotated revokes the whole session.
func TestReusedRefreshTokenRevokesSession(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c, ctx := OpenReady(t, Config{Addrs: []string{s.Addr}}), t.Context()
		r0, first := startSession(t, c)
		r1 := secondToken(t, first.Next)
		if _, err := c.Rotate(ctx, r1); err != nil {
			t.Fatalf("Rotate(r1): %v", err)
		}

		// r0 is now two generations behind. Its reuse revokes the session's access tokens at once.
		r, err := c.Rotate(ctx, r0)
		if !errors.Is(err, ErrReused) || !errors.Is(err, ErrRevoked) || r.Next != (Next{}) {
			t.Fatalf("Rotate(r0) after r1 = %+v, %v, want ErrReused, ErrRevoked and no Next", r, err)
		}
		access := rig.AliceClaims(t, "access")
		err = access.Set("sid", revocation.String(first.Next.SID))
		if err != nil || c.Check(access).Status != revocation.Revoked {
			t.Errorf("Check(access token of the session) = %s (Set: %v), want Revoked", c.Check(access).Status, err)
		}

		// r1 was revoked with its session, which does not count as another reuse.
		if _, err := c.Rotate(ctx, r1); !errors.Is(err, ErrRevoked) || errors.Is(err, ErrReused) {
			t.Errorf("Rotate(r1) after the reuse = %v, want ErrRevoked and not ErrReused", err)
		}
	})
}

// Each kind of bad refresh token has its own error, and none counts as reuse.
func TestRotateTellsBadTokensFromReuse(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c, ctx := OpenReady(t, Config{Addrs: []string{s.Addr}}), t.Context()

		now := time.Now().Unix()
		for _, test := range []struct {
			name, token string
			want        error
		}{
			{"not a JWT", "a.b.c", ErrInvalid},
			{"invalid UTF-8", "\xff", ErrInvalid},
			{"empty", "", ErrInvalid},
			{"wrong signature", rig.SignToken(t, "another"+rig.IssuerSecret, nil), ErrInvalid},
			{"gen is not a number", rig.SignToken(t, rig.IssuerSecret, jwt.MapClaims{"gen": "1"}), ErrInvalid},
			{"expired", rig.SignToken(t, rig.IssuerSecret, jwt.MapClaims{"exp": now - 3600}), ErrExpired},
			{"too long-lived", rig.SignToken(t, rig.IssuerSecret, jwt.MapClaims{"exp": now + 1e6}), ErrUnknown},
		} {
			if _, err := c.Rotate(ctx, test.token); !errors.Is(err, test.want) || errors.Is(err, ErrReused) {
				t.Errorf("%s: Rotate = %v, want %v and not ErrReused", test.name, err, test.want)
			}
		}
	})
}

// A wrong option is the caller's fault, and must not look like an invalid token.
func TestRotateRejectsGraceOutOfRange(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c, ctx := OpenReady(t, Config{Addrs: []string{s.Addr}}), t.Context()
		valid := rig.SignToken(t, rig.IssuerSecret, nil)

		const longest = 400 * 24 * time.Hour
		for _, d := range []time.Duration{0, longest + time.Second} {
			if _, err := c.Rotate(ctx, valid, Grace(d)); !errors.Is(err, ErrConfig) || errors.Is(err, ErrInvalid) {
				t.Errorf("Rotate with Grace(%s) = %v, want ErrConfig and not ErrInvalid", d, err)
			}
		}
		if r, err := c.Rotate(ctx, valid, Grace(longest)); err != nil || r.Outcome != "rotated" {
			t.Errorf("Rotate with Grace(%s) = %+v, %v, want rotated: a refusal spends nothing", longest, r, err)
		}
	})
}

// stalledRotation is a transport that leaves the first rotation that the node would admit unanswered, and keeps a copy
// of its request. If deliver is set, the node gets that request and only the response is lost, and the
// later requests are slow.
type stalledRotation struct {
	http.RoundTripper
	deliver bool
	request atomic.Pointer[http.Request]
}

// openStalled returns a client of s whose first rotation stalls.
func openStalled(t *testing.T, s *rig.Server, stalled *stalledRotation) *Client {
	t.Helper()
	conns := transport.New(nil, rig.Dial)
	t.Cleanup(func() { _ = conns.Close() })
	stalled.RoundTripper = conns
	return OpenWrapped(t, Config{Addrs: []string{s.Addr}}, func(http.RoundTripper) http.RoundTripper {
		return &transport.Deadlines{Base: stalled} // the stall comes after the request has got its deadline
	})
}

func (s *stalledRotation) RoundTrip(r *http.Request) (*http.Response, error) {
	if !strings.HasSuffix(r.URL.Path, "/Rotate") || r.Header.Get(transport.HeaderDeadline) == "0" ||
		s.request.Load() != nil {
		if s.deliver && s.request.Load() != nil {
			time.Sleep(2 * time.Second) // the later requests are slow
		}
		return s.RoundTripper.RoundTrip(r)
	}

	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	late := r.Clone(context.Background())
	late.Header.Set(transport.HeaderDeadline, "9000000000000") // as if the node had admitted it in time
	late.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(body)), nil }
	late.Body, _ = late.GetBody()
	s.request.Store(late)
	if s.deliver {
		if res, err := s.RoundTripper.RoundTrip(late); err == nil {
			_ = res.Body.Close()
		}
	}

	<-r.Context().Done()
	return nil, r.Context().Err()
}

// The client hedges a slow rotation, and a starved node may still evaluate the canceled attempt, even after the
// session's next renewal. The device has presented each token once, so its session goes on.
func TestAbandonedAttemptEndsNoSession(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s, stalled := rig.NewServer(t, rig.AnyPort), new(stalledRotation)
		c := openStalled(t, s, stalled)
		r0 := rig.SignToken(t, rig.IssuerSecret, nil)
		first, err := c.Rotate(t.Context(), r0)
		if err != nil {
			t.Fatalf("Rotate(r0) = %v, want the answer to its hedge", err)
		}
		if _, err := c.Rotate(t.Context(), secondToken(t, first.Next)); err != nil {
			t.Fatalf("Rotate(r1): %v", err)
		}

		res, err := stalled.RoundTripper.RoundTrip(stalled.request.Load())
		if err != nil {
			t.Fatalf("RoundTrip(the canceled attempt): %v", err)
		}
		_ = res.Body.Close()
		access := rig.ClaimsWith(t, fmt.Sprintf(`"iss":"i","sub":"alice","iat":$NOW,"sid":%q`, first.Next.SID))
		if v := s.Node.Check(access); v.Status != revocation.Active {
			t.Errorf("Check(access token) after the canceled attempt = %s, want Active", v.Status)
		}

		if _, err := c.Rotate(t.Context(), r0); !errors.Is(err, ErrReused) {
			t.Errorf("Rotate(r0) again = %v, want ErrReused", err)
		}
	})
}

// An attempt spends the token and loses its response, and the next one arrives after the grace period.
func TestRetriesDoNotUseUpGracePeriod(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		c := openStalled(t, rig.NewServer(t, rig.AnyPort), &stalledRotation{deliver: true})
		r, err := c.Rotate(t.Context(), rig.SignToken(t, rig.IssuerSecret, nil), Grace(time.Second))
		if err != nil || r.Outcome != "repeated" {
			t.Errorf("Rotate = %+v, %v, want the outcome repeated", r, err)
		}
	})
}
