package provider

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/token"
)

// A Universal Logout must be addressed to this endpoint, and revokes only users of the issuers that its sender may log
// out.
func TestUniversalLogoutRevokesOnlyPermittedIssuers(t *testing.T) {
	const address = "https://shop.example/global-token-revocation"

	// org may log out the users of api, and self only its own. silent has no LogoutAddress, and so may log out nobody.
	org, api, self := issuer("https://org.example"), issuer("https://api.example"), issuer("https://self.example")
	org.LogoutAddress = address
	org.LogoutFor = []string{api.Name}
	self.LogoutAddress = address
	api.UserClaim = "uid"
	v, policy := verifier(t, org, api, self, issuer("https://silent.example"))
	const (
		jwt   = `{"alg":"HS256","typ":"global-token-revocation+jwt","kid":"k"}`
		email = `{"sub_id":{"format":"email","email":"ann@shop.example"}}`
	)
	claims := fmt.Sprintf(`{"iss":"https://org.example","sub":"client","jti":"j","aud":%q,"iat":%d,"nbf":%[2]d,"exp":%d}`, address, noon.Unix(), noon.Add(5*time.Minute).Unix())

	for name, c := range map[string]struct {
		header, claims, body string
		want                 string // the claims of each revocation, or the beginning of the error
	}{
		"by e-mail, for another issuer": {
			header: jwt,
			claims: claims,
			body:   email,
			want: `[{"iss":"https://api.example","uid":"ann@shop.example"} ` +
				`{"iss":"https://api.example","sub":"ann@shop.example"} ` +
				`{"email":"ann@shop.example","iss":"https://api.example"}]`,
		},
		"subject instead of sub_id": {
			header: jwt,
			claims: claims,
			body:   `{"subject":{"format":"opaque","id":"7"}}`,
			want:   `[{"iss":"https://api.example","uid":"7"} {"iss":"https://api.example","sub":"7"}]`,
		},
		"by its own id": {
			header: jwt,
			claims: claims,
			body:   `{"sub_id":{"format":"iss_sub","iss":"https://org.example","sub":"7"}}`,
			want:   `[{"iss":"https://api.example","uid":"7"} {"iss":"https://api.example","sub":"7"}]`,
		},
		"by the id of that issuer": {
			header: jwt,
			claims: claims,
			body:   `{"sub_id":{"format":"iss_sub","iss":"https://api.example","sub":"7"}}`,
			want:   `[{"iss":"https://api.example","uid":"7"} {"iss":"https://api.example","sub":"7"}]`,
		},
		"by aliases": {
			header: jwt,
			claims: strings.Replace(claims, "org.", "self.", 1),
			body: `{"sub_id":{"format":"aliases","identifiers":[{"format":"phone_number"},` +
				`{"format":"opaque","id":"7"},{"format":"opaque","id":"8"}]}}`,
			want: `[{"iss":"https://self.example","sub":"7"} {"iss":"https://self.example","sub":"8"}]`,
		},
		"by useless aliases": {
			header: jwt,
			claims: claims,
			body:   `{"sub_id":{"format":"aliases","identifiers":[{"format":"phone_number"}]}}`,
			want:   errUnusableSubject.Error(),
		},
		"for itself": {
			header: jwt,
			claims: strings.Replace(claims, "org.", "self.", 1),
			body:   email,
			want: `[{"iss":"https://self.example","sub":"ann@shop.example"} ` +
				`{"email":"ann@shop.example","iss":"https://self.example"}]`,
		},
		"for an issuer that is not permitted": {
			header: jwt,
			claims: claims,
			body:   `{"sub_id":{"format":"iss_sub","iss":"https://self.example","sub":"7"}}`,
			want:   errUnusableSubject.Error(),
		},
		"by telephone": {
			header: jwt,
			claims: claims,
			body:   `{"sub_id":{"format":"phone_number","phone_number":"+1"}}`,
			want:   errUnusableSubject.Error(),
		},
		"an empty email": {
			header: jwt, claims: claims, body: `{"sub_id":{"format":"email"}}`, want: "who.user: malformed",
		},
		"nobody":  {header: jwt, claims: claims, body: `{}`, want: "sub_id: missing"},
		"no JSON": {header: jwt, claims: claims, body: `sub_id=7`, want: "body: malformed"},
		"for another address": {
			header: jwt,
			claims: strings.Replace(claims, "shop.", "other.", 1),
			body:   email,
			want:   errWrongAudience.Error(),
		},
		"from an issuer without LogoutAddress": {
			header: jwt,
			claims: strings.Replace(claims, "org.", "silent.", 1),
			body:   email,
			want:   errWrongAudience.Error(),
		},
		"no address at all": {
			header: jwt,
			claims: strings.Replace(claims, "aud", "for", 1),
			body:   email,
			want:   errWrongAudience.Error(),
		},
		"an access token": {
			header: `{"alg":"HS256","typ":"at+jwt"}`, claims: claims, body: email, want: token.ErrType.Error(),
		},
		"an expired token": {
			header: jwt,
			claims: strings.Replace(claims, fmt.Sprint(noon.Add(5*time.Minute).Unix()), fmt.Sprint(noon.Unix()), 1),
			body:   email,
			want:   token.ErrExpired.Error(),
		},
	} {
		report, err := v.VerifyReport(t.Context(), sign(c.header, c.claims))
		if err != nil {
			t.Fatalf("%s: VerifyReport = %v, want no error", name, err)
		}

		l, err := universalLogout(report, []byte(c.body), policy, noon.UnixMilli())
		got := fmt.Sprint(err)
		if err == nil {
			var matches []string
			for _, r := range l.Requests {
				match, err := json.Marshal(r.Match)
				if err != nil || r.IssuedBefore != noon.UnixMilli()+999 {
					t.Errorf("%s: the request is %+v, %v, want a cutoff at the end of iat's second", name, r, err)
				}
				matches = append(matches, string(match))
			}
			got = fmt.Sprint(matches)
		}
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: universalLogout = %s, want %s", name, got, c.want)
		}
	}
}

// Each error of a Universal Logout gets its own HTTP status, with the headers that belong to it.
func TestUniversalLogoutMapsErrorsToStatuses(t *testing.T) {
	for _, c := range []struct {
		err    error
		status int
	}{
		{nil, 204},
		{&revocation.FieldError{Field: "sub_id", Kind: "missing"}, 400},
		{token.ErrMalformed, 401},
		{token.ErrSignature, 401},
		{errWrongAudience, 403},
		{errUnusableSubject, 422},
		{node.ErrLockout, 422},
		{token.ErrKeysUnavailable, 503},
		{node.ErrAck, 503},
		{errors.New("unforeseen"), 503},
	} {
		w := httptest.NewRecorder()
		answerNoContent(w, c.err)
		hasRetryAfter, hasChallenge := w.Header().Get("Retry-After") != "", w.Header().Get("WWW-Authenticate") != ""
		if w.Code != c.status || hasRetryAfter != (c.status == 503) || hasChallenge != (c.status == 401) {
			t.Errorf("answerNoContent(%v) = %d %v, want %d, with Retry-After for 503 and WWW-Authenticate for 401",
				c.err, w.Code, w.Header(), c.status)
		}
	}
}
