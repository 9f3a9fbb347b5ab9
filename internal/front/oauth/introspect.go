package oauth

import (
	"encoding/json"
	"errors"
	"math"
	"net/http"
	"strings"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/token"
)

// introspect serves token introspection (RFC 7662): it tells a resource server whether a token is active, and if so
// returns its standard claims.
func (f *Front) introspect(w http.ResponseWriter, r *http.Request) {
	req := server.RequestOf(r.Context())
	q := service.CheckRequest{After: r.Header[server.HeaderAfter], NeedsToken: true}
	form, err := req.Body.Form()
	if err == nil {
		q.Token, err = server.OnlyValue(form, "token")
	}
	if err != nil {
		req.Done(err)
		respondError(w, refusal.Of(err), "invalid_request")
		return
	}

	a := f.checker.Check(r.Context(), q)
	req.Done(a.Err)
	switch {
	case a.Status == service.Active && !f.checker.Spent(a.Token):
		server.JSON(w, http.StatusOK, activeResponse(a.Token))
	case a.Status == service.Unknown:
		respondUnavailable(w)
	case errors.Is(a.Err, token.ErrKeyless):
		server.JSON(w, http.StatusOK, map[string]any{"active": false, "error_description": token.ErrKeyless.Error()})
	default:
		server.JSON(w, http.StatusOK, map[string]any{"active": false})
	}
}

// echoedClaims lists the claims that introspection copies into its response.
var echoedClaims = []string{"iss", "sub", "aud", "exp", "iat", "nbf", "jti", "cnf", "act"}

// activeResponse returns the introspection response for an active token.
func activeResponse(t *token.Token) map[string]any {
	answer := map[string]any{"active": true, "token_type": "Bearer"}
	var claims map[string]json.RawMessage
	if json.Unmarshal([]byte(t.Payload), &claims) != nil { // cannot fail: the verifier has parsed it
		return answer
	}

	for _, name := range echoedClaims {
		if v, ok := claims[name]; ok {
			answer[name] = withStandardType(name, v)
		}
	}
	if client, ok := t.Claims.Find("client_id").AsString(); ok {
		answer["client_id"] = client
	}
	for _, name := range []string{"scope", "scp"} {
		if scope := scopeString(claims[name]); scope != "" {
			answer["scope"] = scope
			break
		}
	}

	var bound struct{ JKT string }
	// A token that is bound to a key's thumbprint has the type DPoP (RFC 9449, section 6.2).
	if json.Unmarshal(claims["cnf"], &bound) == nil && bound.JKT != "" {
		answer["token_type"] = "DPoP"
	}
	if revocation.IsRefresh(t.Claims) { // only access tokens have a type (RFC 6749, section 7.1)
		delete(answer, "token_type")
	}
	return answer
}

// withStandardType converts a numeric claim to the type that RFC 7662 gives it, because clients such as Spring cast the
// members of the response. Times are rounded down: a later exp would prolong the token, and a later nbf may lie ahead.
func withStandardType(name string, claim json.RawMessage) any {
	var audiences []json.RawMessage
	if name == "aud" && json.Unmarshal(claim, &audiences) == nil && len(audiences) > 0 {
		list := make([]any, len(audiences))
		for i, audience := range audiences {
			list[i] = withStandardType(name, audience)
		}
		return list
	}

	var number json.Number
	if json.Unmarshal(claim, &number) != nil || number == "" { // it stays empty for null
		return claim
	}

	switch name {
	case "sub", "jti", "aud":
		return number.String()
	case "exp", "iat", "nbf":
		if seconds, err := number.Float64(); err == nil {
			return math.Floor(seconds)
		}
	}
	return claim
}

// scopeString returns a scope claim, which is a string or an array of strings, as one space-separated string.
func scopeString(b json.RawMessage) string {
	var one string
	var many []string
	if json.Unmarshal(b, &one) != nil && json.Unmarshal(b, &many) == nil {
		one = strings.Join(many, " ")
	}
	return one
}
