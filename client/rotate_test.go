package client

import (
	"errors"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/revocation"
)

// Rotate gives each refresh token the claims of its successor, and repeats that answer within the grace period. Reusing
// an older token revokes the whole session. Each kind of bad token has its own error, and none counts as reuse.
func TestRotateAdvancesGenerationAndDetectsReuse(t *testing.T) {
	t.Parallel()
	const secret = "0123456789abcdef0123456789abcdef"
	s := newServer(t, "127.0.0.1:0")
	c, ctx := openReady(t, Config{Addrs: []string{s.addr}}), t.Context()

	// The first token has neither sid nor jti, so its rotation starts a session.
	r0 := signToken(t, secret, nil)
	first, err := c.Rotate(ctx, "Bearer "+r0, Grace(time.Minute))
	if err != nil || first.Outcome != "rotated" {
		t.Fatalf("Rotate(r0) = %+v, %v, want the outcome rotated", first, err)
	}
	if first.Next.Gen != 1 || first.Receipt.After == "" {
		t.Fatalf("Rotate(r0) = %+v, want generation 1 and a consistency token", first)
	}
	again, err := c.RotateVerified(ctx, r0, Grace(time.Minute))
	if err != nil || again.Outcome != "repeated" || again.Next != first.Next {
		t.Fatalf("RotateVerified(r0) within the grace period = %+v, %v, want repeated with %+v", again, err, first.Next)
	}

	r1 := signToken(t, secret, jwt.MapClaims{"sid": first.Next.SID, "gen": 1, "auth_time": first.Next.AuthTime})
	if r, err := c.Rotate(ctx, r1); err != nil || r.Next != (Next{first.Next.SID, 2, first.Next.AuthTime}) {
		t.Fatalf("Rotate(r1) = %+v, %v, want generation 2 of the same session and auth_time", r, err)
	}

	// r0 is now two generations behind. Its reuse revokes the session's access tokens at once.
	if r, err := c.Rotate(ctx, r0); !errors.Is(err, ErrReused) || !errors.Is(err, ErrRevoked) || r.Next != (Next{}) {
		t.Fatalf("Rotate(r0) after r1 = %+v, %v, want ErrReused, ErrRevoked and no Next", r, err)
	}
	access := aliceClaims(t, "access")
	err = access.Set("sid", revocation.String(first.Next.SID))
	if err != nil || c.Check(access).Status != revocation.Revoked {
		t.Errorf("Check(access token of the session) = %s (Set: %v), want Revoked", c.Check(access).Status, err)
	}

	// r1 was revoked with its session. The others are malformed, have a wrong signature, have a gen that is no number,
	// have expired, or live longer than the policy allows.
	for token, want := range map[string]error{
		r1: ErrRevoked, "a.b.c": ErrInvalid, "\xff": ErrInvalid, "": ErrInvalid,
		signToken(t, "another"+secret, nil):                                  ErrInvalid,
		signToken(t, secret, jwt.MapClaims{"gen": "1"}):                      ErrInvalid,
		signToken(t, secret, jwt.MapClaims{"exp": time.Now().Unix() - 3600}): ErrExpired,
		signToken(t, secret, jwt.MapClaims{"exp": time.Now().Unix() + 1e6}):  ErrUnknown,
	} {
		if _, err := c.Rotate(ctx, token); !errors.Is(err, want) || errors.Is(err, ErrReused) {
			t.Errorf("Rotate(%q) = %v, want %v and not ErrReused", token, err, want)
		}
	}

	// A wrong option is the caller's fault, and must not look like an invalid token.
	if _, err := c.Rotate(ctx, r1, Grace(0)); !errors.Is(err, ErrConfig) || errors.Is(err, ErrInvalid) {
		t.Errorf("Rotate with Grace(0) = %v, want ErrConfig and not ErrInvalid", err)
	}
}
