package provider

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/token"
)

var (
	noon   = time.Date(2026, 11, 2, 12, 0, 0, 0, time.UTC)
	secret = []byte("a secret of an identity provider")
)

// sign returns a JWT with this JSON header and payload, signed with secret.
func sign(header, payload string) string {
	enc := base64.RawURLEncoding
	signed := enc.EncodeToString([]byte(header)) + "." + enc.EncodeToString([]byte(payload))
	h := hmac.New(sha256.New, secret)
	h.Write([]byte(signed))
	return signed + "." + enc.EncodeToString(h.Sum(nil))
}

// LogoutToken accepts the variants that real providers send, and refuses other tokens. In a payload, NOW stands for the
// current Unix time, and MEMBER for the name of the logout event.
func TestLogoutTokenAcceptsOnlyValidVariants(t *testing.T) {
	strict := func(name string, change func(*token.Issuer)) token.Issuer {
		i := issuer(name)
		i.Types = []string{"at+jwt"} // this must not apply to logout tokens
		change(&i)
		return i
	}
	v, policy := verifier(t,
		strict("https://id.example", func(*token.Issuer) {}),
		strict("https://user.example", func(i *token.Issuer) { i.LogoutUser = true }),
		strict("https://mapped.example", func(i *token.Issuer) { i.SessionClaim, i.UserClaim = "/ext/sid", "email" }),
	)
	const (
		jwt   = `{"alg":"HS256","typ":"JWT","kid":"k"}`
		event = `"http://schemas.openid.net/event/backchannel-logout"`
		good  = `{"iss":"https://id.example","jti":"j","iat":NOW,"events":{MEMBER:{}},`
	)
	at := func(d time.Duration) string { return fmt.Sprint(noon.Add(d).Unix()) }

	for name, c := range map[string]struct {
		header, payload string
		want            string // the match as JSON, or the beginning of the error
	}{
		"Auth0":              {jwt, `{"iss":"https://id.example","sub":"auth0|7","aud":"client","iat":NOW,"exp":` + at(2*time.Minute) + `,"jti":"j","events":{MEMBER:{}},"trace_id":"t","sid":"s1"}`, `{"iss":"https://id.example","sid":"s1"}`},
		"Keycloak":           {jwt, good + `"typ":"Logout","sub":"u","sid":"s1","aud":["a","b"],"exp":` + at(time.Minute) + `}`, `{"iss":"https://id.example","sid":"s1"}`},
		"Keycloak, offline":  {jwt, strings.Replace(good, "{}", `{"revoke_offline_access":true}`, 1) + `"sub":"u"}`, `{"iss":"https://id.example","sub":"u"}`},
		"Hydra, without exp": {jwt, good + `"aud":[],"sid":"s1"}`, `{"iss":"https://id.example","sid":"s1"}`},
		"typ logout+jwt": {
			`{"alg":"HS256","typ":"application/Logout+JWT","kid":"k"}`, good + `"sid":"s1"}`,
			`{"iss":"https://id.example","sid":"s1"}`,
		},
		"no type, no kid":  {`{"alg":"HS256"}`, good + `"sid":"s1"}`, `{"iss":"https://id.example","sid":"s1"}`},
		"numbers as text":  {jwt, strings.Replace(good, "NOW", `"NOW"`, 1) + `"sub":"7","exp":"` + at(time.Minute) + `"}`, `{"iss":"https://id.example","sub":"7"}`},
		"numbers":          {jwt, strings.Replace(good, "NOW", `NOW.5`, 1) + `"sub":7}`, `{"iss":"https://id.example","sub":7}`},
		"an empty session": {jwt, good + `"sub":"u","sid":""}`, `{"iss":"https://id.example","sub":"u"}`},
		"LogoutUser, with sub": {
			jwt, strings.Replace(good, "id.", "user.", 1) + `"sub":"u","sid":"s1"}`,
			`{"iss":"https://user.example","sub":"u"}`,
		},
		"LogoutUser, no sub": {
			jwt, strings.Replace(good, "id.", "user.", 1) + `"sid":"s1"}`,
			`{"iss":"https://user.example","sid":"s1"}`,
		},
		"a mapped session":       {jwt, strings.Replace(good, "id.", "mapped.", 1) + `"sub":"u","sid":"s1"}`, `{"/ext/sid":"s1","iss":"https://mapped.example"}`},
		"a mapped user":          {jwt, strings.Replace(good, "id.", "mapped.", 1) + `"sub":"u"}`, `{"iss":"https://mapped.example","sub":"u"}`},
		"a clock 3 s ahead":      {jwt, strings.Replace(good, "NOW", at(3*time.Second), 1) + `"sub":"u"}`, `{"iss":"https://id.example","sub":"u"}`},
		"a clock a minute ahead": {jwt, strings.Replace(good, "NOW", at(time.Minute), 1) + `"sub":"u"}`, `{"iss":"https://id.example","sub":"u"} ahead`},
		"a clock 50 s ahead":     {jwt, strings.Replace(good, "NOW", at(50*time.Second), 1) + `"sub":"u"}`, `{"iss":"https://id.example","sub":"u"}`},
		"a clock an hour ahead":  {jwt, strings.Replace(good, "NOW", at(time.Hour), 1) + `"sub":"u"}`, "iat: out_of_range"},
		"expired":                {jwt, good + `"sub":"u","exp":NOW}`, token.ErrExpired.Error()},
		"old and without exp":    {jwt, strings.Replace(good, "NOW", at(-5*time.Minute), 1) + `"sub":"u"}`, token.ErrExpired.Error()},
		"null as exp":            {jwt, good + `"sub":"u","exp":null}`, "exp: malformed"},
		"null as the event":      {jwt, strings.Replace(good, "{}", "null", 1) + `"sub":"u"}`, "events: malformed"},
		"an array as the event":  {jwt, strings.Replace(good, "{}", "[]", 1) + `"sub":"u"}`, "events: malformed"},
		"a text as the event":    {jwt, strings.Replace(good, "{}", `"{}"`, 1) + `"sub":"u"}`, "events: malformed"},
		"an array of events":     {jwt, strings.Replace(good, "{MEMBER:{}}", "[MEMBER]", 1) + `"sub":"u"}`, "events: malformed"},
		"another event":          {jwt, strings.Replace(good, "MEMBER", `"https://schemas.openid.net/secevent/risc/event-type/account-disabled"`, 1) + `"sub":"u"}`, "events: malformed"},
		"no events":              {jwt, `{"iss":"https://id.example","sub":"u","jti":"j","iat":NOW}`, "events: malformed"},
		"EVENTS":                 {jwt, strings.Replace(good, "events", "EVENTS", 1) + `"sub":"u"}`, "events: malformed"},
		"a nonce":                {jwt, good + `"sub":"u","nonce":"n"}`, "nonce: not_allowed"},
		"a nonce of null":        {jwt, good + `"sub":"u","nonce":null}`, "nonce: not_allowed"},
		"no jti":                 {jwt, strings.Replace(good, `"jti":"j",`, "", 1) + `"sub":"u"}`, "jti: missing"},
		"no iat":                 {jwt, strings.Replace(good, `"iat":NOW,`, "", 1) + `"sub":"u"}`, "iat: out_of_range"},
		"milliseconds":           {jwt, strings.Replace(good, `NOW`, "NOW000", 1) + `"sub":"u"}`, "iat: out_of_range"},
		"neither sub nor sid":    {jwt, good + `"aud":"a"}`, "sid: missing"},
		"an object as the user":  {jwt, good + `"sub":{"id":"u"}}`, "sid: missing"},
		"an access token":        {`{"alg":"HS256","typ":"at+jwt"}`, good + `"sub":"u"}`, token.ErrType.Error()},
		"a security event":       {`{"alg":"HS256","typ":"secevent+jwt"}`, good + `"sub":"u"}`, token.ErrType.Error()},
		"a proof of possession":  {`{"alg":"HS256","typ":"dpop+jwt"}`, good + `"sub":"u"}`, token.ErrType.Error()},
		"an unknown issuer": {
			jwt, strings.Replace(good, "id.", "other.", 1) + `"sub":"u"}`, token.ErrUnknownIssuer.Error(),
		},
		"an algorithm not allowed": {
			`{"alg":"HS512","typ":"JWT","kid":"k"}`, good + `"sub":"u"}`, token.ErrAlgorithm.Error(),
		},
	} {
		payload := strings.NewReplacer("NOW", fmt.Sprint(noon.Unix()), "MEMBER", event).Replace(c.payload)
		got, now := "", noon.UnixMilli()+250
		report, err := v.VerifyReport(t.Context(), sign(c.header, payload))
		var l service.ProviderLogout
		if err == nil {
			l, err = LogoutToken(report, policy, now)
		}

		if err == nil {
			match, jsonErr := json.Marshal(l.Requests[0].Match)
			if jsonErr != nil {
				t.Fatal(jsonErr)
			}
			got = string(match)
			if l.ClockAhead {
				got += " ahead"
			}
			_, byUser := l.Requests[0].Match.Get("sub")
			scopeFitsMatch := byUser == (l.Requests[0].Scope == service.ScopeUser)
			cutoffTooFarAhead := l.Requests[0].IssuedBefore > now+revocation.MaxAheadReported.Milliseconds()
			if !scopeFitsMatch || cutoffTooFarAhead {
				t.Errorf("%s: LogoutToken = %+v, want the match's scope and a cutoff that a node accepts", name, l)
			}
		} else {
			got = err.Error()

			// A refusal must neither ask for a retry nor quote the token, whose issuer contains "example".
			if status, why := statusAndMessage(err); status == http.StatusServiceUnavailable ||
				strings.Contains(why, "example") {
				t.Errorf("%s: statusAndMessage = %d, %q, want a permanent error without claims", name, status, why)
			}
		}
		if !strings.HasPrefix(got, c.want) || err == nil && got != c.want {
			t.Errorf("%s: LogoutToken = %s, want %s", name, got, c.want)
		}
	}

	if _, err := v.VerifyReport(t.Context(), sign(jwt, good+`"sub":"u"}`)+"A"); err == nil {
		t.Error("VerifyReport accepts a wrong signature, want an error")
	}
}

// A back-channel request must have exactly one logout_token, which is not empty.
func TestFormNeedsExactlyOneLogoutToken(t *testing.T) {
	for form, want := range map[string]string{"logout_token=a.b.c&state=x": "a.b.c", "logout_token=a&logout_token=b": "", "token=a": "", "logout_token=": "", "": ""} {
		if got, err := logoutTokenIn([]byte(form)); got != want || (err == nil) != (want != "") {
			t.Errorf("logoutTokenIn(%q) = %q, %v, want %q, or an error if that is empty", form, got, err, want)
		}
	}
}

// A back-channel logout gets 200 for success, 400 for a permanent error, and 503 with Retry-After for any other.
func TestBackchannelStatusSaysWhetherToRetry(t *testing.T) {
	for _, c := range []struct {
		err        error
		status     int
		retryAfter string
		body       string
	}{
		{err: nil, status: 200},
		{
			err:    fmt.Errorf("%w: payload", token.ErrMalformed),
			status: 400,
			body:   `{"error":"invalid_request","error_description":"` + token.ErrMalformed.Error() + `"}`,
		},
		{
			err:    &revocation.FieldError{Field: "events", Kind: "malformed"},
			status: 400,
			body:   `{"error":"invalid_request","error_description":"events: malformed"}`,
		},
		{err: node.ErrLockout, status: 400},
		{err: token.ErrKeysUnavailable, status: 503, retryAfter: "1", body: `{"error":"temporarily_unavailable"}`},
		{err: node.ErrAck, status: 503, retryAfter: "1"},
		{err: node.ErrNotReady, status: 503, retryAfter: "1"},
		{err: journal.ErrFull, status: 503, retryAfter: "1"},
		{err: errors.New("unforeseen"), status: 503, retryAfter: "1"},
	} {
		w := httptest.NewRecorder()
		answerBackchannel(w, c.err)
		if w.Code != c.status || w.Header().Get("Retry-After") != c.retryAfter ||
			c.body != "" && strings.TrimSpace(w.Body.String()) != c.body {
			t.Errorf("answerBackchannel(%v) = %d %v %s, want %d, Retry-After %q and the body %q",
				c.err, w.Code, w.Header(), w.Body, c.status, c.retryAfter, c.body)
		}
	}
}

// verifier returns a verifier for the issuers, and their policy.
func verifier(t testing.TB, issuers ...token.Issuer) (*token.Verifier, *revocation.Policy) {
	t.Helper()
	v, err := token.NewVerifier(token.Config{Issuers: issuers})
	if err != nil {
		t.Fatal(err)
	}
	policy := v.Policy()
	if err := policy.Validate(); err != nil {
		t.Fatal(err)
	}
	return v, &policy
}

// issuer returns an issuer that accepts the tokens of [sign].
func issuer(name string) token.Issuer {
	jwks := fmt.Appendf(nil, `{"keys":[{"kty":"oct","alg":"HS256","kid":"k","k":%q}]}`,
		base64.RawURLEncoding.EncodeToString(secret))
	return token.Issuer{Name: name, KeysJSON: jwks, Algorithms: []string{"HS256"}}
}
