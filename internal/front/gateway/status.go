package gateway

import (
	"fmt"
	"net/http"

	"github.com/revokd/revokd/internal/service"
)

// required is the answer to a request that has no JWT and needs one. The other answers are those of the service.
const required = service.NoToken + 1

// form is how an answer looks in HTTP. A proxy may hand the headers on to the client. 401 with a challenge makes the
// client log in again, and 503 with Retry-After makes it try again with the same token.
type form struct {
	status    int
	line      string   // of HTTP/1.1
	word      []string // X-Revokd-Status
	challenge []string // WWW-Authenticate, of 401
}

var forms = [required + 1]form{
	service.NoToken: newForm(http.StatusOK, "none", ""),
	service.Active:  newForm(http.StatusOK, "active", ""),
	service.Revoked: newForm(http.StatusUnauthorized, "revoked", "The access token has been revoked"),
	service.Expired: newForm(http.StatusUnauthorized, "expired", "The access token has expired"),
	service.Invalid: newForm(http.StatusUnauthorized, "invalid", "The access token is not valid"),
	required:        newForm(http.StatusUnauthorized, "required", ""),
	service.Unknown: newForm(http.StatusServiceUnavailable, "unknown", ""),
}

func newForm(status int, word, why string) form {
	challenge := "Bearer" // RFC 6750, section 3
	if why != "" {
		challenge += ` error="invalid_token", error_description="` + why + `"`
	}
	line := fmt.Sprintf("HTTP/1.1 %d %s\r\n", status, http.StatusText(status))
	return form{status, line, []string{word}, []string{challenge}}
}

// All answers share these values of headers, so that none allocates them. They must not be changed.
var (
	closing = []string{"close"}
	noStore = []string{"no-store"}
	soon    = []string{"1"}
	nobody  = []string{""}
)

// headers sets the headers of an answer. An answer has no body, because proxies go by the status.
func (g *Gateway) headers(d decision, set func(name string, value []string)) {
	f := &forms[d.answer]
	set("Cache-Control", noStore)
	set("X-Revokd-Status", f.word)
	switch header := g.settings.UserHeader; {
	case f.status == http.StatusUnauthorized:
		set("Www-Authenticate", f.challenge)
	case d.answer == service.Unknown:
		set("Retry-After", soon)
		set("X-Revokd-Cause", []string{d.cause})
	case header != "" && fitsHeader(d.user):
		set(header, []string{d.user})
	case header != "": // Caddy 2.6 replaces a missing header by the name of a variable
		set(header, nobody)
	}
}

// fitsHeader reports whether a name arrives in a header unchanged. Another name is left out, because two users must not
// look the same.
func fitsHeader(name string) bool {
	for i := range len(name) {
		if name[i] < ' ' || name[i] > '~' {
			return false
		}
	}
	return name != "" && name[0] != ' ' && name[len(name)-1] != ' '
}
