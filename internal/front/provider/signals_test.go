package provider

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/token"
)

// A security event revokes its subject's tokens up to the time of the event. Harmless event types revoke nothing, and
// an unusable subject is refused.
func TestSignalsRevokeTheirSubject(t *testing.T) {
	wide := issuer("https://wide.example")
	wide.LogoutUser = true
	v, policy := verifier(t, issuer("https://id.example"), wide)
	const (
		set     = `{"alg":"HS256","typ":"secevent+jwt","kid":"k"}`
		revoked = "caep/event-type/session-revoked"
		user    = `"format":"iss_sub","iss":"https://id.example","sub":"7"`
	)
	hour := noon.Add(-time.Hour).Unix()
	// of returns the payload of a token with one event, which has happened an hour ago.
	of := func(event, subject, more string) string {
		return fmt.Sprintf(`{"iss":"https://id.example","jti":"j","aud":"any","iat":%d,"sub_id":%s,"events":{"https://schemas.openid.net/secevent/%s":{"event_timestamp":%d%s}}}`, noon.Unix(), subject, event, hour, more)
	}

	for name, c := range map[string]struct {
		header, claims string
		want           string // the match and its cutoff, or the beginning of the error
	}{
		"a user":                       {set, of(revoked, "{"+user+"}", ""), fmt.Sprintf(`{"iss":"https://id.example","sub":"7"} %d999`, hour)},
		"a session":                    {set, of(revoked, `{"format":"complex","user":{`+user+`},"session":{"format":"opaque","id":"s1"}}`, ""), fmt.Sprintf(`{"iss":"https://id.example","sid":"s1"} %d999`, hour)},
		"a session by its id":          {set, of(revoked, `{"format":"opaque","id":"s1"}`, ""), fmt.Sprintf(`{"iss":"https://id.example","sid":"s1"} %d999`, hour)},
		"a session, where none has it": {set, strings.ReplaceAll(of(revoked, `{"format":"complex","user":{`+user+`},"session":{"format":"opaque","id":"s1"}}`, ""), "id.ex", "wide.ex"), fmt.Sprintf(`{"iss":"https://wide.example","sub":"7"} %d999`, hour)},
		"all sessions":                 {set, of(revoked, `{"format":"complex","user":{`+user+`},"session":{"format":"opaque","id":"ALL"}}`, ""), fmt.Sprintf(`{"iss":"https://id.example","sub":"7"} %d999`, hour)},
		"all sessions of nobody":       {set, of(revoked, `{"format":"opaque","id":"ALL"}`, ""), errUnusableSubject.Error()},
		"a time in milliseconds":       {set, strings.Replace(of(revoked, "{"+user+"}", ""), fmt.Sprint(hour), fmt.Sprint(hour, "250"), 1), fmt.Sprintf(`{"iss":"https://id.example","sub":"7"} %d999`, hour)},
		"a token":                      {set, of(revoked, `{"format":"jwt_id","iss":"https://id.example","jti":"j7"}`, ""), `{"iss":"https://id.example","jti":"j7"} 0`},
		"a new password":               {set, of("caep/event-type/credential-change", "{"+user+"}", `,"change_type":"update"`), fmt.Sprintf(`{"iss":"https://id.example","sub":"7"} %d999`, hour)},
		"as Okta says it":              {set, strings.Replace(of(revoked, "null", `,"subject":{"user":{`+user+`}}`), `"sub_id":null,`, "", 1), fmt.Sprintf(`{"iss":"https://id.example","sub":"7"} %d999`, hour)},
		"an account":                   {set, of("risc/event-type/account-disabled", "{"+user+"}", `,"reason":"hijacking"`), fmt.Sprintf(`{"iss":"https://id.example","sub":"7"} %d999`, hour)},
		"an account that is back":      {set, of("risc/event-type/account-enabled", "{"+user+"}", ""), ""},
		"one more key":                 {set, of("caep/event-type/credential-change", "{"+user+"}", `,"change_type":"create"`), ""},
		"a verification":               {set, of("ssf/event-type/verification", `{"format":"opaque","id":"stream"}`, `,"state":"x"`), ""},
		"an event to come":             {set, strings.Replace(of(revoked, "{"+user+"}", ""), fmt.Sprint(hour), fmt.Sprint(noon.Add(time.Hour).Unix()), 1), fmt.Sprintf(`{"iss":"https://id.example","sub":"7"} %d999`, noon.Unix())},
		"a user of another issuer":     {set, of(revoked, strings.Replace("{"+user+"}", "id.", "wide.", 1), ""), errUnusableSubject.Error()},
		"a token of another issuer":    {set, of(revoked, `{"format":"jwt_id","iss":"https://wide.example","jti":"j7"}`, ""), errUnusableSubject.Error()},
		"a device":                     {set, of(revoked, `{"format":"complex","device":{"format":"opaque","id":"d1"}}`, ""), errUnusableSubject.Error()},
		"nobody":                       {set, of(revoked, "null", ""), "sub_id: missing"},
		"null as the event":            {set, `{"iss":"https://id.example","iat":` + fmt.Sprint(noon.Unix()) + `,"events":{"a":null}}`, "events: malformed"},
		"a logout token":               {`{"alg":"HS256","typ":"logout+jwt","kid":"k"}`, of(revoked, "{"+user+"}", ""), token.ErrType.Error()},
	} {
		report, err := v.VerifyReport(t.Context(), sign(c.header, c.claims))
		if err != nil {
			t.Fatalf("%s: VerifyReport = %v, want no error", name, err)
		}

		l, err := signalsLogout(report, policy, noon.UnixMilli())
		got := ""
		for _, r := range l.Requests {
			match, err := json.Marshal(r.Match)
			if err != nil {
				t.Fatal(err)
			}
			got += fmt.Sprintf("%s %d", match, r.IssuedBefore)
		}
		if err != nil {
			got = err.Error()
		}
		if got != c.want && (err == nil || !strings.HasPrefix(got, c.want)) {
			t.Errorf("%s: signalsLogout = %s, want %s", name, got, c.want)
		}
	}
}

// A pushed event gets 202, 400 with an error code of RFC 8935, or 503.
func TestSignalsResponseStatus(t *testing.T) {
	for _, c := range []struct {
		err    error
		status int
		body   string
	}{
		{nil, 202, ""},
		{errUnusableSubject, 400, `"err":"invalid_request"`},
		{token.ErrUnknownIssuer, 400, `"err":"invalid_issuer"`},
		{token.ErrSignature, 400, `"err":"invalid_key"`},
		{token.ErrType, 400, `"err":"invalid_request"`},
		{node.ErrAck, 503, ""},
	} {
		w := httptest.NewRecorder()
		answerSignals(w, c.err)
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.body) ||
			(w.Code == 400) != (w.Header().Get("Content-Language") != "") || w.Code == 202 && w.Body.Len() > 0 {
			t.Errorf("answerSignals(%v) = %d %v %s, want %d with %q, and Content-Language only with 400",
				c.err, w.Code, w.Header(), w.Body, c.status, c.body)
		}
	}
}
