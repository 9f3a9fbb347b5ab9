package rig

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/revocation"
)

// AliceClaims returns the claims of a token of the user alice with this id. It was issued 10 s ago, and expires in an
// hour.
func AliceClaims(t testing.TB, jti string) *revocation.Claims {
	t.Helper()
	now := time.Now()
	const format = `{"iss":"i","sub":"alice","jti":%q,"iat":%d,"exp":%d}`
	c, err := revocation.ParseClaims(fmt.Appendf(nil, format, jti, now.Unix()-10, now.Unix()+3600))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}
	return c
}

// UserClaims returns the claims of a valid token with this user and id. Its audiences are "x" and "for-<jti>".
func UserClaims(t testing.TB, sub, jti string) *revocation.Claims {
	t.Helper()
	now := time.Now().Unix()
	const format = `{"iss":"i","sub":%q,"jti":%q,"aud":["x",%q],"iat":%d,"exp":%d}`
	c, err := revocation.ParseClaims(fmt.Appendf(nil, format, sub, jti, "for-"+jti, now-10, now+3600))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}
	return c
}

// ClaimsWith returns a token that has the given JSON members and expires in two hours. In claims, $NOW stands for the
// current Unix time.
func ClaimsWith(t *testing.T, claims string) *revocation.Claims {
	t.Helper()
	now := time.Now().Unix()
	claims = strings.ReplaceAll(claims, "$NOW", fmt.Sprint(now))
	c, err := revocation.ParseClaims(fmt.Appendf(nil, `{%s,"exp":%d}`, claims, now+7200))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}
	return c
}

// SignToken returns a JWT for alice that is valid for an hour. The claims in more are added, or replace the defaults.
func SignToken(t testing.TB, secret string, more jwt.MapClaims) string {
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

// ParseMatch parses a match such as "iss=i,sub=alice".
func ParseMatch(t testing.TB, text string) revocation.Match {
	t.Helper()
	m, err := revocation.ParseMatch(text)
	if err != nil {
		t.Fatalf("revocation.ParseMatch: %v", err)
	}
	return m
}

// DenyOldTokens returns n requests that revoke the token ids "old<from>", "old<from+1>" and so on for an hour.
func DenyOldTokens(t testing.TB, from, n int) []revocation.Request {
	list := make([]revocation.Request, n)
	for i := range list {
		list[i] = revocation.Request{
			Match:     ParseMatch(t, fmt.Sprintf("iss=i,jti=old%d", from+i)),
			ExpiresAt: time.Now().Add(time.Hour).UnixMilli(),
		}
	}
	return list
}
