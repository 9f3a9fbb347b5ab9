package rpc_test

import (
	"crypto/ed25519"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/testkit/apitest"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/token"
)

// keyOf returns the nth signing key of an issuer that gives them all one id.
func keyOf(n byte) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(append(make([]byte, ed25519.SeedSize-1), n))
}

func signWith(t *testing.T, key byte, jti int) string {
	t.Helper()
	unsigned := jwt.NewWithClaims(jwt.SigningMethodEdDSA, jwt.MapClaims{
		"iss": apitest.AppIssuer, "sub": "ann", "sid": "6f1c2a9e1b7d4c3a", "jti": fmt.Sprint("9e1b7d4c3a6f1c2a", jti),
		"iat": apitest.Noon.Unix() - 60, "exp": apitest.Noon.Unix() + 3600,
	})
	unsigned.Header["kid"] = "k"
	raw, err := unsigned.SignedString(keyOf(key))
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

// afterNewKey starts a node that has fetched key 1, and then has the issuer replace that with key 2.
func afterNewKey(t *testing.T) *apitest.Fixture {
	var published atomic.Uint32
	published.Store(1)
	issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		x := base64.RawURLEncoding.EncodeToString(keyOf(byte(published.Load())).Public().(ed25519.PublicKey))
		_, _ = io.WriteString(w, `{"keys":[{"kty":"OKP","crv":"Ed25519","kid":"k","x":"`+x+`"}]}`)
	}))
	t.Cleanup(issuer.Close)

	f := apitest.Start(t, func(c *apitest.Setup) {
		c.Tokens.Issuers = []token.Issuer{{Name: apitest.AppIssuer, JWKSURL: issuer.URL}}
	})
	go func() { _ = f.Config.Verifier.Run(t.Context()) }()
	apitest.Eventually(t, "the keys are loaded", func() bool {
		keys := f.Config.Verifier.Keys()
		return !slices.ContainsFunc(keys, func(k token.KeyState) bool { return k.Keys == 0 })
	})
	published.Store(2)
	return f
}

// A write whose token is signed with a key that the node has not fetched yet refetches the keys and succeeds.
func TestRevocationWithFirstTokenOfNewKey(t *testing.T) {
	t.Parallel()
	post := func(method string) func(*apitest.Fixture, string) string {
		return func(f *apitest.Fixture, raw string) string { return f.Post(method, `{"token":"`+raw+`"}`).Code }
	}
	oauth := func(f *apitest.Fixture, raw string) string {
		res, _ := f.SendForm("/oauth2/revoke", url.Values{"token": {raw}})
		return strconv.Itoa(res.StatusCode)
	}
	redis := func(command string) func(*apitest.Fixture, string) string {
		return func(f *apitest.Fixture, raw string) string {
			return apitest.DialRedis(f, f.ServeRedis()).Do(strings.Fields(strings.Replace(command, "$T", raw, 1))...)
		}
	}

	for _, c := range []struct {
		name          string
		call          func(*apitest.Fixture, string) string
		key           byte // 2 is the issuer's new key, 3 a forger's
		want, verdict string
	}{
		{"Logout", post("Logout"), 2, "ok", "VERDICT_REVOKED"},
		{"Revoke", post("Revoke"), 2, "ok", "VERDICT_REVOKED"},
		{"Rotate", post("Rotate"), 2, "ok", ""},
		{"OAuth", oauth, 2, "200", "VERDICT_REVOKED"},
		{"SET", redis("SET blacklist:$T 1"), 2, "OK", "VERDICT_REVOKED"},
		// These reply that the entry exists, because a token that cannot be verified counts as on the denylist.
		{"SET NX", redis("SET blacklist:$T 1 NX"), 2, "nil", "VERDICT_REVOKED"},
		{"SADD", redis("SADD blacklist $T"), 2, "0", "VERDICT_REVOKED"},
		{"Logout of a forged token", post("Logout"), 3, "invalid_argument", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f, raw := afterNewKey(t), signWith(t, c.key, 0)
			if got := c.call(f, raw); !strings.HasSuffix(got, c.want) {
				t.Fatalf("%s with a token of key %d = %s, want %s", c.name, c.key, got, c.want)
			}
			if r := f.Post("Check", `{"token":"`+raw+`"}`); c.verdict != "" && r.Field("verdict") != c.verdict {
				t.Errorf("Check = %+v, want %s", r, c.verdict)
			}
		})
	}
}

// Batches and streams do not wait for a refetch of the keys for each forged token. They would exceed their deadline.
func TestListsDoNotWaitForNewKey(t *testing.T) {
	t.Parallel()
	stream := new(revokdv1.RevokeStreamRequest)
	for jti := range 20 {
		item := apitest.Request(t, "Revoke", `{"token":"`+signWith(t, 3, jti)+`"}`)
		stream.Items = append(stream.Items, item.(*revokdv1.RevokeRequest))
	}

	for _, method := range []string{"RevokeBatch", "RotateBatch"} {
		f, items := afterNewKey(t), `{"token":"`+signWith(t, 2, 0)+`"}`
		for _, item := range stream.Items {
			items += `,{"token":"` + item.GetToken() + `"}`
		}
		r := f.Post(method, `{"items":[`+items+`]}`)
		if r.Code != "ok" || r.Field("results.0.error.detail.kind") == "signature" {
			t.Errorf("%s = %+v, want the token of the new key accepted, or refused for a retry", method, r)
		}
		if kind := r.Field("results.20.error.detail.kind"); kind != "signature" && kind != "keys_unavailable" {
			t.Errorf("%s refuses a forged token with %q, want signature or keys_unavailable", method, kind)
		}
	}

	s := afterNewKey(t).Stream()
	defer func() { _, _ = s.CloseRequest(), s.CloseResponse() }()
	if err := s.Send(stream); err != nil {
		t.Fatal(err)
	}
	res, err := s.Receive()
	if err != nil || res.GetRefused() != 20 || strings.Contains(res.String(), "keys_unavailable") {
		t.Errorf("RevokeStream = %v, %v, want 20 items refused for good", res, err)
	}
}

// While the rate limit forbids a refetch, a write does not wait for it. It asks for a retry, because the token may be
// genuine, and a caller would take "invalid" for logged out.
func TestWritesDoNotWaitForRateLimitOfRefetch(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"Logout", "Rotate", "Revoke", "/oauth2/revoke"} {
		f := afterNewKey(t)
		for range 2 { // the first call uses up the refetch, which settles this token for good
			if r := f.Post("Logout", `{"token":"`+signWith(t, 3, 0)+`"}`); r.Code != "invalid_argument" {
				t.Fatalf("Logout(a forged token) = %+v, want invalid_argument", r)
			}
		}

		if raw := signWith(t, 3, 1); method[0] == '/' {
			if res, _ := f.SendForm(method, url.Values{"token": {raw}}); res.StatusCode != 503 {
				t.Errorf("%s(another forged token) = %s, want 503", method, res.Status)
			}
		} else if r := f.Post(method, `{"token":"`+raw+`"}`); r.Code != "unavailable" {
			t.Errorf("%s(another forged token) = %+v, want unavailable", method, r)
		}
	}
}
