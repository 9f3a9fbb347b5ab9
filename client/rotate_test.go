package client

import (
	"errors"
	"maps"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/revocation"
)

func signToken(t *testing.T, secret string, more jwt.MapClaims) string {
	t.Helper()
	now := time.Now().Unix()
	all := jwt.MapClaims{"iss": "i", "sub": "alice", "iat": now - 10, "exp": now + 3600}
	maps.Copy(all, more)
	token := jwt.NewWithClaims(jwt.SigningMethodHS256, all)
	token.Header["kid"] = "k"
	text, err := token.SignedString([]byte(secret))
	if err != nil {
		t.Fatalf("SignedString: %v", err)
	}
	return text
}

func TestRotate(t *testing.T) {
	t.Parallel()
	const secret = "0123456789abcdef0123456789abcdef"
	s := newServer(t, "127.0.0.1:0")
	c, ctx := openReady(t, Config{Addrs: []string{s.addr}}), t.Context()
	r0 := signToken(t, secret, nil) // it has neither sid nor jti
	first, err := c.Rotate(ctx, "Bearer "+r0, Grace(time.Minute))
	if err != nil || first.Outcome != "rotated" || first.Next.Gen != 1 || first.Receipt.After == "" {
		t.Fatalf("%+v, %v", first, err)
	}
	again, err := c.RotateVerified(ctx, r0, Grace(time.Minute))
	if err != nil || again.Outcome != "repeated" || again.Next != first.Next {
		t.Fatalf("%+v, %v", again, err)
	}
	r1 := signToken(t, secret, jwt.MapClaims{"sid": first.Next.SID, "gen": 1, "auth_time": first.Next.AuthTime})
	if r, err := c.Rotate(ctx, r1); err != nil || r.Next != (Next{first.Next.SID, 2, first.Next.AuthTime}) {
		t.Fatalf("%+v, %v", r, err)
	}
	if r, err := c.Rotate(ctx, r0); !errors.Is(err, ErrReused) || !errors.Is(err, ErrRevoked) || r.Next != (Next{}) {
		t.Fatalf("%+v, %v", r, err)
	}
	access := aliceClaims(t, "access")
	err = access.Set("sid", revocation.String(first.Next.SID))
	if err != nil || c.Check(access).Status != revocation.Revoked {
		t.Errorf("the access token is %s at once: %v", c.Check(access).Status, err)
	}
	for token, want := range map[string]error{
		r1: ErrRevoked, "a.b.c": ErrInvalid, "\xff": ErrInvalid, "": ErrInvalid,
		signToken(t, "another"+secret, nil):                                  ErrInvalid,
		signToken(t, secret, jwt.MapClaims{"gen": "1"}):                      ErrInvalid,
		signToken(t, secret, jwt.MapClaims{"exp": time.Now().Unix() - 3600}): ErrExpired,
		signToken(t, secret, jwt.MapClaims{"exp": time.Now().Unix() + 1e6}):  ErrUnknown,
	} {
		if _, err := c.Rotate(ctx, token); !errors.Is(err, want) || errors.Is(err, ErrReused) {
			t.Errorf("%v, want %v", err, want)
		}
	}
	if _, err := c.Rotate(ctx, r1, Grace(0)); !errors.Is(err, ErrConfig) || errors.Is(err, ErrInvalid) {
		t.Errorf("without grace: %v", err)
	}
}
