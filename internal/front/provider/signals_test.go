package provider

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/token"
)

// A security event revokes its subject's tokens up to the time of the event. Harmless event types revoke nothing, and
// an unusable subject is refused.
func TestSignalsRevokeTheirSubject(t *testing.T) {
	wide := issuer("https://wide.example")
	wide.LogoutUser = true
	v, policy := verifier(t, issuer("https://id.example"), wide)
	const (
		eventHeader = `{"alg":"HS256","typ":"secevent+jwt","kid":"k"}`
		revoked     = "caep/event-type/session-revoked"
		user        = `"format":"iss_sub","iss":"https://id.example","sub":"7"`
	)
	hour := noon.Add(-time.Hour).Unix()
	// payloadOf returns the payload of a token with one event, which happened an hour ago. more has further members of
	// the event.
	payloadOf := func(event, subject, more string) string {
		return fmt.Sprintf(`{"iss":"https://id.example","jti":"j","aud":"any","iat":%d,"sub_id":%s,"events":{"https://schemas.openid.net/secevent/%s":{"event_timestamp":%d%s}}}`, noon.Unix(), subject, event, hour, more)
	}

	// A cutoff is the last millisecond of the event's second, hence "%d999". A single token is revoked without one (0).
	for name, c := range map[string]struct {
		header, claims string
		want           string // the match and its cutoff, or the beginning of the error
	}{
		"a user": {
			header: eventHeader,
			claims: payloadOf(revoked, "{"+user+"}", ""),
			want:   fmt.Sprintf(`{"iss":"https://id.example","sub":"7"} %d999`, hour),
		},
		"a session": {
			header: eventHeader,
			claims: payloadOf(revoked,
				`{"format":"complex","user":{`+user+`},"session":{"format":"opaque","id":"s1"}}`, ""),
			want: fmt.Sprintf(`{"iss":"https://id.example","sid":"s1"} %d999`, hour),
		},
		"a session by its id": {
			header: eventHeader,
			claims: payloadOf(revoked, `{"format":"opaque","id":"s1"}`, ""),
			want:   fmt.Sprintf(`{"iss":"https://id.example","sid":"s1"} %d999`, hour),
		},
		"a session, with LogoutUser": {
			header: eventHeader,
			claims: strings.ReplaceAll(payloadOf(revoked,
				`{"format":"complex","user":{`+user+`},"session":{"format":"opaque","id":"s1"}}`, ""),
				"id.ex", "wide.ex"),
			want: fmt.Sprintf(`{"iss":"https://wide.example","sub":"7"} %d999`, hour),
		},
		"all sessions": {
			header: eventHeader,
			claims: payloadOf(revoked,
				`{"format":"complex","user":{`+user+`},"session":{"format":"opaque","id":"ALL"}}`, ""),
			want: fmt.Sprintf(`{"iss":"https://id.example","sub":"7"} %d999`, hour),
		},
		"all sessions of nobody": {
			header: eventHeader,
			claims: payloadOf(revoked, `{"format":"opaque","id":"ALL"}`, ""),
			want:   errUnusableSubject.Error(),
		},
		"a time in milliseconds": {
			header: eventHeader,
			claims: strings.Replace(payloadOf(revoked, "{"+user+"}", ""), fmt.Sprint(hour), fmt.Sprint(hour, "250"), 1),
			want:   fmt.Sprintf(`{"iss":"https://id.example","sub":"7"} %d999`, hour),
		},
		"a token": {
			header: eventHeader,
			claims: payloadOf(revoked, `{"format":"jwt_id","iss":"https://id.example","jti":"j7"}`, ""),
			want:   `{"iss":"https://id.example","jti":"j7"} 0`,
		},
		"a new password": {
			header: eventHeader,
			claims: payloadOf("caep/event-type/credential-change", "{"+user+"}", `,"change_type":"update"`),
			want:   fmt.Sprintf(`{"iss":"https://id.example","sub":"7"} %d999`, hour),
		},
		"subject inside the event, as from Okta": {
			header: eventHeader,
			claims: strings.Replace(payloadOf(revoked, "null", `,"subject":{"user":{`+user+`}}`),
				`"sub_id":null,`, "", 1),
			want: fmt.Sprintf(`{"iss":"https://id.example","sub":"7"} %d999`, hour),
		},
		"an account": {
			header: eventHeader,
			claims: payloadOf("risc/event-type/account-disabled", "{"+user+"}", `,"reason":"hijacking"`),
			want:   fmt.Sprintf(`{"iss":"https://id.example","sub":"7"} %d999`, hour),
		},
		"a re-enabled account": {
			header: eventHeader, claims: payloadOf("risc/event-type/account-enabled", "{"+user+"}", ""), want: "",
		},
		"an added credential": {
			header: eventHeader,
			claims: payloadOf("caep/event-type/credential-change", "{"+user+"}", `,"change_type":"create"`),
			want:   "",
		},
		"a verification": {
			header: eventHeader,
			claims: payloadOf("ssf/event-type/verification", `{"format":"opaque","id":"stream"}`, `,"state":"x"`),
			want:   "",
		},
		"an event dated in the future": {
			header: eventHeader,
			claims: strings.Replace(payloadOf(revoked, "{"+user+"}", ""),
				fmt.Sprint(hour), fmt.Sprint(noon.Add(time.Hour).Unix()), 1),
			want: fmt.Sprintf(`{"iss":"https://id.example","sub":"7"} %d999`, noon.Unix()),
		},
		"a user of another issuer": {
			header: eventHeader,
			claims: payloadOf(revoked, strings.Replace("{"+user+"}", "id.", "wide.", 1), ""),
			want:   errUnusableSubject.Error(),
		},
		"a token of another issuer": {
			header: eventHeader,
			claims: payloadOf(revoked, `{"format":"jwt_id","iss":"https://wide.example","jti":"j7"}`, ""),
			want:   errUnusableSubject.Error(),
		},
		"a device": {
			header: eventHeader,
			claims: payloadOf(revoked, `{"format":"complex","device":{"format":"opaque","id":"d1"}}`, ""),
			want:   errUnusableSubject.Error(),
		},
		"nobody": {
			header: eventHeader, claims: payloadOf(revoked, "null", ""), want: "sub_id: missing",
		},
		"null as the event": {
			header: eventHeader,
			claims: `{"iss":"https://id.example","iat":` + fmt.Sprint(noon.Unix()) + `,"events":{"a":null}}`,
			want:   "events: malformed",
		},
		"a logout token": {
			header: `{"alg":"HS256","typ":"logout+jwt","kid":"k"}`,
			claims: payloadOf(revoked, "{"+user+"}", ""),
			want:   token.ErrType.Error(),
		},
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
		isWantedError := err != nil && strings.HasPrefix(got, c.want)
		if got != c.want && !isWantedError {
			t.Errorf("%s: signalsLogout = %s, want %s", name, got, c.want)
		}
	}
}

// A pushed event gets 202, 400 with an error code of RFC 8935, or 503.
func TestSignalsResponsesFollowRFC8935(t *testing.T) {
	for _, c := range []struct {
		err    error
		status int
		body   string
	}{
		{err: nil, status: 202},
		{err: errUnusableSubject, status: 400, body: `"err":"invalid_request"`},
		{err: token.ErrUnknownIssuer, status: 400, body: `"err":"invalid_issuer"`},
		{err: token.ErrSignature, status: 400, body: `"err":"invalid_key"`},
		{err: token.ErrType, status: 400, body: `"err":"invalid_request"`},
		{err: node.ErrAck, status: 503},
	} {
		w := httptest.NewRecorder()
		answerSignals(w, c.err)
		hasLanguage, wantLanguage := w.Header().Get("Content-Language") != "", w.Code == 400
		successHasBody := w.Code == 202 && w.Body.Len() > 0
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.body) ||
			hasLanguage != wantLanguage || successHasBody {
			t.Errorf("answerSignals(%v) = %d %v %s, want %d with %q, and Content-Language only with 400",
				c.err, w.Code, w.Header(), w.Body, c.status, c.body)
		}
	}
}
