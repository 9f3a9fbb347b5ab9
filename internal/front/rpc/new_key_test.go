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
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// The numbers of the signing keys in these tests. All keys have the same kid.
const (
	oldKey    = 1 // the issuer's key that the node has fetched
	newKey    = 2 // the issuer's replacement for oldKey
	forgedKey = 3 // never published by the issuer
)

// keyOf returns the signing key with the number n.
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

// startWithOutdatedKey starts a node that has fetched oldKey, and then has the issuer replace that with newKey.
func startWithOutdatedKey(t *testing.T, change ...func(*apitest.Setup)) *apitest.Fixture {
	return startWithIssuer(t, func(*http.Request) {}, change...)
}

// startWithIssuer is startWithOutdatedKey with an issuer that calls onRefetch before it serves newKey.
func startWithIssuer(t *testing.T, onRefetch func(*http.Request), change ...func(*apitest.Setup)) *apitest.Fixture {
	var published atomic.Uint32
	published.Store(oldKey)
	issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if published.Load() == newKey {
			onRefetch(r)
		}
		x := base64.RawURLEncoding.EncodeToString(keyOf(byte(published.Load())).Public().(ed25519.PublicKey))
		_, _ = io.WriteString(w, `{"keys":[{"kty":"OKP","crv":"Ed25519","kid":"k","x":"`+x+`"}]}`)
	}))
	t.Cleanup(issuer.Close)

	f := apitest.Start(t, append(change, func(c *apitest.Setup) {
		c.Tokens.Issuers = []token.Issuer{{Name: apitest.AppIssuer, JWKSURL: issuer.URL}}
	})...)
	go func() { _ = f.Config.Verifier.Run(t.Context()) }()
	apitest.Eventually(t, "the keys are loaded", func() bool {
		keys := f.Config.Verifier.Keys()
		return !slices.ContainsFunc(keys, func(k token.KeyState) bool { return k.Keys == 0 })
	})
	published.Store(newKey)
	return f
}

// A write whose token is signed with a key that the node has not fetched yet refetches the keys and succeeds. A token
// of a key that the issuer never published is still refused.
func TestWriteRefetchesKeysForTokenOfNewKey(t *testing.T) {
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
		name              string
		call              func(*apitest.Fixture, string) string
		key               byte // signs the token
		want, wantVerdict string
	}{
		{name: "Logout", call: post("Logout"), key: newKey, want: "ok", wantVerdict: "VERDICT_REVOKED"},
		{name: "Revoke", call: post("Revoke"), key: newKey, want: "ok", wantVerdict: "VERDICT_REVOKED"},
		{name: "Rotate", call: post("Rotate"), key: newKey, want: "ok"},
		{name: "OAuth", call: oauth, key: newKey, want: "200", wantVerdict: "VERDICT_REVOKED"},
		{
			name: "SET", call: redis("SET blacklist:$T 1"), key: newKey, want: "OK",
			wantVerdict: "VERDICT_REVOKED",
		},
		// These reply that the entry exists, because a token that cannot be verified counts as on the denylist.
		{
			name: "SET NX", call: redis("SET blacklist:$T 1 NX"), key: newKey, want: "nil",
			wantVerdict: "VERDICT_REVOKED",
		},
		{name: "SADD", call: redis("SADD blacklist $T"), key: newKey, want: "0", wantVerdict: "VERDICT_REVOKED"},
		{name: "Logout of a forged token", call: post("Logout"), key: forgedKey, want: "invalid_argument"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f, raw := startWithOutdatedKey(t), signWith(t, c.key, 0)
			if got := c.call(f, raw); !strings.HasSuffix(got, c.want) {
				t.Fatalf("%s with a token of key %d = %s, want %s", c.name, c.key, got, c.want)
			}
			if r := f.Post("Check", `{"token":"`+raw+`"}`); c.wantVerdict != "" && r.Field("verdict") != c.wantVerdict {
				t.Errorf("Check = %+v, want %s", r, c.wantVerdict)
			}
		})
	}
}

// A bad signature makes the node refetch the issuer's keys, in case they have changed. Batches and streams do not wait
// for that, because they would exceed their deadline. A batch must not take a token of the new key for forged.
func TestBatchesAndStreamsRefuseManyForgedTokensInTime(t *testing.T) {
	t.Parallel()
	stream := new(revokdv1.RevokeStreamRequest)
	for jti := range 20 {
		item := apitest.Request(t, "Revoke", `{"token":"`+signWith(t, forgedKey, jti)+`"}`)
		stream.Items = append(stream.Items, item.(*revokdv1.RevokeRequest))
	}

	// The issuer answers no refetch, so a call that waited for one would return only after the node has given it up.
	hang := func(r *http.Request) { <-r.Context().Done() }
	wantNoWait := func(f *apitest.Fixture, method string) {
		t.Helper()
		for _, k := range f.Config.Verifier.Keys() {
			if k.Err != "" {
				t.Errorf("%s returned after the refetch had failed with %q, want it not to wait", method, k.Err)
			}
		}
	}

	// In each batch, item 0 is signed with the new key, and items 1 to 20 are forged.
	for _, method := range []string{"RevokeBatch", "RotateBatch"} {
		f, items := startWithIssuer(t, hang), `{"token":"`+signWith(t, newKey, 0)+`"}`
		for _, item := range stream.Items {
			items += `,{"token":"` + item.GetToken() + `"}`
		}
		r := f.Post(method, `{"items":[`+items+`]}`)
		wantNoWait(f, method)
		for i := range 21 {
			if kind := r.Field(fmt.Sprintf("results.%d.error.detail.kind", i)); kind != "keys_unavailable" {
				t.Fatalf("%s = %+v, want item %d refused for a retry, with keys_unavailable", method, r, i)
			}
		}
	}

	// A stream refuses the forged tokens for good, and not with the retryable error keys_unavailable.
	f := startWithIssuer(t, hang)
	s := f.Stream()
	defer func() { _, _ = s.CloseRequest(), s.CloseResponse() }()
	if err := s.Send(stream); err != nil {
		t.Fatal(err)
	}
	res, err := s.Receive()
	wantNoWait(f, "RevokeStream")
	if err != nil || res.GetRefused() != 20 || strings.Contains(res.String(), "keys_unavailable") {
		t.Errorf("RevokeStream = %v, %v, want 20 items refused for good", res, err)
	}
}

// A bad signature makes the node refetch the issuer's keys, at a limited rate. While that limit is used up, a write
// with a bad signature fails at once with a retryable error. The token may be signed with a new key, and after
// "invalid" the caller would wrongly assume that it needs no logout.
func TestWritesDoNotWaitForRateLimitOfRefetch(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"Logout", "Rotate", "Revoke", "/oauth2/revoke"} {
		f := startWithOutdatedKey(t)
		// The first call uses up the refetch. The node remembers that this token is forged, so the second needs none.
		for attempt := 1; attempt <= 2; attempt++ {
			if r := f.Post("Logout", `{"token":"`+signWith(t, forgedKey, 0)+`"}`); r.Code != "invalid_argument" {
				t.Fatalf("Logout(a forged token), attempt %d = %+v, want invalid_argument", attempt, r)
			}
		}

		// Another forged token would need a second refetch.
		if raw := signWith(t, forgedKey, 1); method[0] == '/' {
			if res, _ := f.SendForm(method, url.Values{"token": {raw}}); res.StatusCode != 503 {
				t.Errorf("%s(another forged token) = %s, want 503", method, res.Status)
			}
		} else if r := f.Post(method, `{"token":"`+raw+`"}`); r.Code != "unavailable" {
			t.Errorf("%s(another forged token) = %+v, want unavailable", method, r)
		}
	}
}
