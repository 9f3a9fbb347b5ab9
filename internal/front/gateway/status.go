package gateway

import (
	"fmt"
	"net/http"

	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/setcookie"
)

// The gateway's own answers, which extend [service.Status].
const (
	required  = service.NoToken + 1 + iota // the request has no JWT and needs one
	refresh                                // an active refresh token, which counts as no JWT
	unchecked                              // modeOpen let a validly signed token pass without a revocation check
)

// form is the HTTP representation of an answer. A proxy may forward the headers to the client. 401 with a challenge
// makes the client log in again, and 503 with Retry-After makes it retry with the same token.
type form struct {
	status    int
	word      []string // X-Revokd-Status
	challenge []string // WWW-Authenticate, sent only with status 401
}

// forms is indexed by answer.
var forms = [unchecked + 1]form{
	service.NoToken: newForm(http.StatusOK, "none", ""),
	service.Active:  newForm(http.StatusOK, "active", ""),
	service.Revoked: newForm(http.StatusUnauthorized, "revoked", "The access token has been revoked"),
	service.Expired: newForm(http.StatusUnauthorized, "expired", "The access token has expired"),
	service.Invalid: newForm(http.StatusUnauthorized, "invalid", "The access token is not valid"),
	required:        newForm(http.StatusUnauthorized, "required", ""),
	refresh:         newForm(http.StatusOK, "none", ""),
	unchecked:       newForm(http.StatusOK, "unchecked", ""),
	service.Unknown: newForm(http.StatusServiceUnavailable, "unknown", ""),
}

// agedOut is the response for a token that is older than the configured lifetime, although its exp has not passed.
var agedOut = newForm(http.StatusUnauthorized, "expired",
	"The access token has expired: it is older than the server's --token-lifetime or max_token_lifetime")

func newForm(status int, word, why string) form {
	challenge := "Bearer" // RFC 6750, section 3
	if why != "" {
		challenge += ` error="invalid_token", error_description="` + why + `"`
	}
	return form{status, []string{word}, []string{challenge}}
}

// All responses share these header values, to avoid allocations. They must not be modified.
var (
	closing = []string{"close"}
	noBody  = []string{"0"}
	noStore = []string{"no-store"}
	soon    = []string{"1"}
	nobody  = []string{""}
	anybody = []string{"*"}
	yes     = []string{"true"}
	exposed = []string{"WWW-Authenticate, Retry-After"}
)

// headers sets the headers of an answer. An answer has no body, because proxies go by the status.
func (g *Gateway) headers(d decision, set func(name string, value []string)) {
	f := &forms[d.answer]
	set("Cache-Control", noStore)
	set("X-Revokd-Status", f.word)
	switch header := g.settings.UserHeader; {
	case f.status != http.StatusOK:
		refusalHeaders(d, set)
	case header != "" && d.user != "":
		set(header, []string{encodeUser(d.user)})
	case header != "": // send it empty: Caddy 2.6 would forward its placeholder's name for a missing header
		set(header, nobody)
	}
}

// refusalHeaders sets the headers of a rejection, which a proxy forwards to the client. None echoes arbitrary client
// input, because a proxy treats an oversized response as an outage.
func refusalHeaders(d decision, set func(name string, value []string)) {
	switch {
	case d.answer == service.Unknown:
		set("Retry-After", soon)
		set("X-Revokd-Cause", []string{d.cause})
	case d.answer == service.Expired && d.agedOut:
		set("Www-Authenticate", agedOut.challenge)
	default:
		set("Www-Authenticate", forms[d.answer].challenge)
	}

	// CORS: without these headers a browser hides the response from pages of other origins. For a request with cookies
	// it does not accept "*", so a configured origin is named explicitly.
	set("Access-Control-Expose-Headers", exposed)
	if d.origin == nil {
		set("Access-Control-Allow-Origin", anybody)
	} else {
		set("Access-Control-Allow-Origin", d.origin)
		set("Access-Control-Allow-Credentials", yes)
	}

	if d.deadCookie != "" {
		set("Set-Cookie", []string{setcookie.Removal(d.deadCookie)})
	}
}

// encodeUser percent-encodes the percent sign and the bytes that a header would not carry unchanged. Distinct users
// therefore stay distinct, and ordinary names are unchanged.
func encodeUser(name string) string {
	var b []byte
	done := 0
	for i := range len(name) {
		if c := name[i]; c < ' ' || c > '~' || c == '%' || c == ' ' && (i == 0 || i == len(name)-1) {
			b, done = fmt.Appendf(append(b, name[done:i]...), "%%%02X", c), i+1
		}
	}
	return string(b) + name[done:]
}
