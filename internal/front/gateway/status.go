package gateway

import (
	"fmt"
	"net/http"

	"github.com/revokd/revokd/internal/service"
)

// The gateway's own answers, which extend [service.Status].
const (
	statusTokenRequired = service.NoToken + 1 + iota // the request has no JWT and needs one
	statusRefreshToken                               // an active refresh token, which counts as no JWT
	statusUnchecked                                  // modeOpen let a verified token pass without a revocation check
)

// The gateway's own causes of Unknown.
const (
	causeUnknownMode = "mode"        // Envoy's configuration names a [mode] that does not exist
	causeNoKey       = "no_key"      // neither revokd nor the proxy verifies tokens
	causeNoAudience  = "no_audience" // the token would authenticate the request, but may be another application's
	causeSearch      = "search"      // the search of the other cookies and headers has run out of time
)

// response is the HTTP representation of an answer. A proxy may forward the headers to the client. 401 with a challenge
// makes the client log in again, and 503 with Retry-After makes it retry with the same token.
type response struct {
	status       int
	statusHeader []string // X-Revokd-Status
	challenge    []string // WWW-Authenticate, sent only with status 401
}

// responses holds the HTTP response for each answer, indexed by [service.Status].
var responses = [statusUnchecked + 1]response{
	service.NoToken:     newResponse(http.StatusOK, "none", ""),
	service.Active:      newResponse(http.StatusOK, "active", ""),
	service.Revoked:     newResponse(http.StatusUnauthorized, "revoked", "The access token has been revoked"),
	service.Expired:     newResponse(http.StatusUnauthorized, "expired", "The access token has expired"),
	service.Invalid:     newResponse(http.StatusUnauthorized, "invalid", "The access token is not valid"),
	statusTokenRequired: newResponse(http.StatusUnauthorized, "required", ""),
	statusRefreshToken:  newResponse(http.StatusOK, "none", ""),
	statusUnchecked:     newResponse(http.StatusOK, "unchecked", ""),
	service.Unknown:     newResponse(http.StatusServiceUnavailable, "unknown", ""),
}

// lifetimeExceededResponse is the response for a token that is older than the configured lifetime, although its exp has
// not passed.
var lifetimeExceededResponse = newResponse(http.StatusUnauthorized, "expired",
	"The access token has expired: it is older than the server's --token-lifetime or max_token_lifetime")

func newResponse(status int, word, why string) response {
	challenge := "Bearer" // RFC 6750, section 3
	if why != "" {
		challenge += ` error="invalid_token", error_description="` + why + `"`
	}
	return response{status, []string{word}, []string{challenge}}
}

// All responses share these header values, to avoid allocations. They must not be modified.
var (
	connectionClose     = []string{"close"}
	zeroLength          = []string{"0"}
	noStore             = []string{"no-store"}
	retryAfterOneSecond = []string{"1"}
	emptyUser           = []string{""}
	anyOrigin           = []string{"*"}
	allowCredentials    = []string{"true"}
	exposedHeaders      = []string{"WWW-Authenticate, Retry-After"}
)

// setHeaders sets the headers of an answer. An answer has no body, because proxies go by the status.
func (g *Gateway) setHeaders(d decision, set func(name string, value []string)) {
	f := &responses[d.answer]
	set("Cache-Control", noStore)
	set("X-Revokd-Status", f.statusHeader)
	switch header := g.settings.UserHeader; {
	case f.status != http.StatusOK:
		setRefusalHeaders(d, set)
	case header != "" && d.user != "":
		set(header, []string{encodeUser(d.user)})
	// There is no user, but send the header anyway. If it is missing, Caddy 2.6 passes the unexpanded placeholder from
	// its configuration to the application as the user.
	case header != "":
		set(header, emptyUser)
	}
}

// setRefusalHeaders sets the headers of a rejection, which a proxy forwards to the client. They echo client input only
// within limits: a client could otherwise make the response too large, which a proxy takes for an outage.
func setRefusalHeaders(d decision, set func(name string, value []string)) {
	switch {
	case d.answer == service.Unknown:
		set("Retry-After", retryAfterOneSecond)
		set("X-Revokd-Cause", []string{d.cause})
	case d.answer == service.Expired && d.exceedsLifetime:
		set("Www-Authenticate", lifetimeExceededResponse.challenge)
	default:
		set("Www-Authenticate", responses[d.answer].challenge)
	}

	// CORS: without these headers a browser hides the response from pages of other origins. For a request with cookies
	// it does not accept "*", so a configured origin is named explicitly.
	set("Access-Control-Expose-Headers", exposedHeaders)
	if d.origin == nil {
		set("Access-Control-Allow-Origin", anyOrigin)
	} else {
		set("Access-Control-Allow-Origin", d.origin)
		set("Access-Control-Allow-Credentials", allowCredentials)
	}

	if d.removals != nil {
		setRemovals(d, set)
	}
}

// encodeUser percent-encodes the percent sign and the bytes that a header would not carry unchanged. Distinct users
// therefore stay distinct, and ordinary names are unchanged.
func encodeUser(name string) string {
	var b []byte
	done := 0
	for i := range len(name) {
		if c := name[i]; c < ' ' || c > '~' || c == '%' || c == ' ' && (i == 0 || i == len(name)-1) {
			b = fmt.Appendf(append(b, name[done:i]...), "%%%02X", c)
			done = i + 1
		}
	}
	return string(b) + name[done:]
}
