// Package revokdhttp provides net/http middleware that refuses revoked tokens.
//
//	protect, err := revokdhttp.Protect(revoked, revokdauth.Config{Secret: secret})
//	...
//	mux.HandleFunc("POST /login", login) // open to all
//	mux.Handle("GET /orders", protect(orders))
//	mux.Handle("POST /logout", protect(revokdhttp.LogoutHandler(revokdauth.Logout)))
//
// [Protect] verifies JWTs and checks them. Its result fits net/http, chi, gorilla/mux and alice, and echo through
// echo.WrapMiddleware. Handlers get the user, the claims and the logouts from package revokdauth. With [Optional], a
// request without a token passes too. Put CORS middleware in front of it, because a preflight has no token.
//
// A service that already has JWT middleware calls [Check] behind it. [New] is for credentials that are not JWTs, such
// as API keys.
//
// # What it promises
//
//   - The answers follow RFC 6750: 401 with a bare challenge if the request has no token, and 401 with
//     error="invalid_token" if the token is not valid or revoked.
//   - If nobody can tell whether the token is revoked, the answer is 503 with Retry-After. The token may be good, and a
//     client throws a token away after 401.
//   - An unknown error refuses the request. The caller does not see its text.
//   - The header Revokd-After names revocations that the check must not miss. With [New] that needs
//     Config.AllowContext. [Transport] passes the header on to other services.
//   - A request is checked once, when it arrives. For connections that live on, such as WebSockets, use
//     Client.OnRevoked.
//
// # Concurrency
//
// The middleware may be used concurrently if the functions of its Config may. The zero [Config] is not usable, because
// it needs Claims, and Allow or AllowContext.
package revokdhttp

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// The errors of this package. Errors may also match those of package client.
var (
	// ErrConfig: the configuration cannot be used.
	ErrConfig = errors.New("revokdhttp: invalid configuration")
	// ErrNoToken: the request has no token: answer 401 without an error code.
	ErrNoToken = errors.New("revokdhttp: the request has no bearer token")
	// ErrRequest: the request has more than one Authorization header, or one that is not well-formed: answer 400.
	ErrRequest = errors.New("revokdhttp: the request's credentials are not well-formed")
	// ErrInvalidToken: Claims refused the token: answer 401.
	ErrInvalidToken = errors.New("revokdhttp: the token is not valid")
	// ErrNotDecided: Allow returned an error other than client.ErrRevoked and client.ErrUnknown: answer 503.
	ErrNotDecided = errors.New("revokdhttp: whether the token is revoked could not be decided")
)

// Config configures [New]. Zero fields mean the defaults.
type Config struct {
	// Allow returns nil if the token is accepted, or an error that matches client.ErrRevoked or client.ErrUnknown.
	// Usually Client.Allow. Required, unless AllowContext is set.
	Allow func(*revocation.Claims) error
	// AllowContext is used instead of Allow if set. Usually Client.AllowContext, whose check is sure to see the
	// revocations that the request's Revokd-After header refers to.
	AllowContext func(context.Context, *revocation.Claims) error
	// Claims returns the verified claims of a request. It returns [ErrNoToken] or [ErrRequest] if the
	// request has no usable token, and client.ErrUnknown if verification failed through no fault of the token, as when
	// keys are unavailable. Any other error means that the token is not valid. Required.
	Claims func(*http.Request) (*revocation.Claims, error)
	// Realm is the realm in the WWW-Authenticate header, in printable ASCII without quotes and backslashes. Default: no
	// realm.
	Realm string
	// RetryAfter is the delay in answers with status 503, rounded up to whole seconds. Default 1 s.
	RetryAfter time.Duration
	// OnError answers a refused request in place of [Refusal.Write]. err is the reason. It matches one of the errors of
	// this package, client.ErrRevoked or client.ErrUnknown, and also the error that Claims or Allow returned.
	OnError func(http.ResponseWriter, *http.Request, Refusal, error)
}

// validateAndSetDefaults checks c, and fills in its defaults.
func (c *Config) validateAndSetDefaults() error {
	if c.Allow == nil && c.AllowContext == nil || c.Claims == nil {
		return fmt.Errorf("%w: Claims, and AllowContext or Allow: required", ErrConfig)
	}
	if strings.ContainsFunc(c.Realm, func(r rune) bool { return r < ' ' || r > '~' || r == '"' || r == '\\' }) ||
		len(c.Realm) > 256 {
		return fmt.Errorf("%w: Realm: at most 256 bytes of printable ASCII without quotes and backslashes", ErrConfig)
	}
	if c.RetryAfter < 0 {
		return fmt.Errorf("%w: RetryAfter: not negative", ErrConfig)
	}

	if c.RetryAfter == 0 {
		c.RetryAfter = time.Second
	}
	if c.AllowContext == nil {
		allow := c.Allow
		c.AllowContext = func(_ context.Context, claims *revocation.Claims) error { return allow(claims) }
	}
	return nil
}

// New returns middleware for credentials that the caller verifies. For JWTs, use [Protect]. Errors
// match [ErrConfig].
func New(cfg Config) (func(http.Handler) http.Handler, error) {
	if err := cfg.validateAndSetDefaults(); err != nil {
		return nil, err
	}

	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if after := r.Header.Values(client.HeaderAfter); len(after) > 0 {
				r = r.WithContext(client.WithAfter(r.Context(), after...))
			}

			claims, err := cfg.checkClaims(r)
			if err == nil {
				next.ServeHTTP(w, r.WithContext(NewContext(r.Context(), claims)))
				return
			}

			refusal := cfg.Refusal(err)
			if cfg.OnError != nil {
				cfg.OnError(w, r, refusal, err)
				return
			}
			refusal.Write(w)
		})
	}, nil
}

// checkClaims gets the claims of a request from c.Claims, and checks that they are not revoked.
func (c *Config) checkClaims(r *http.Request) (*revocation.Claims, error) {
	claims, err := c.Claims(r)
	switch {
	case err == nil && claims == nil:
		return nil, ErrNoToken
	case err == nil:
	case errors.Is(err, ErrNoToken), errors.Is(err, ErrRequest),
		errors.Is(err, client.ErrUnknown), errors.Is(err, client.ErrRevoked):
		return nil, err
	default:
		return nil, fmt.Errorf("%w: %w", ErrInvalidToken, err)
	}

	err = c.AllowContext(r.Context(), claims)
	if err == nil || errors.Is(err, client.ErrRevoked) || errors.Is(err, client.ErrUnknown) {
		return claims, err
	}
	return nil, fmt.Errorf("%w: %w", ErrNotDecided, err)
}

// Refusal is the HTTP response to a refused request.
type Refusal struct {
	Status      int
	Code        string // an error code of RFC 6750, temporarily_unavailable or server_error; may be empty
	Description string
	Challenge   string        // the header WWW-Authenticate; may be empty
	RetryAfter  time.Duration // the header Retry-After; omitted if 0
}

// Refusal is like [RefusalOf], but uses the Realm and RetryAfter of c, which may be the zero Config. Package revokdgrpc
// derives its status codes from this mapping too.
func (c *Config) Refusal(err error) Refusal {
	// An error can match several sentinels, so the order of the cases matters.
	r := Refusal{Status: http.StatusUnauthorized, Code: "invalid_token"}
	switch {
	case errors.Is(err, client.ErrExpired), errors.Is(err, revokdauth.ErrInvalidToken) && errors.Is(err, token.ErrExpired):
		r.Description = "The access token has expired"
	case errors.Is(err, client.ErrRevoked):
		r.Description = "The access token has been revoked"
	case errors.Is(err, ErrNoToken), errors.Is(err, revokdauth.ErrNoToken):
		r.Code = ""
	case errors.Is(err, ErrRequest):
		r.Status = http.StatusBadRequest
		r.Code = "invalid_request"
		r.Description = "The credentials of the request are not well-formed"
	case errors.Is(err, ErrInvalidToken), errors.Is(err, revokdauth.ErrInvalidToken):
		r.Description = "The access token is not valid"
	case errors.Is(err, client.ErrUnknown), errors.Is(err, ErrNotDecided): // even if they wrap an error listed below
		return c.unavailableRefusal("It is not known at the moment whether the access token is valid")
	case errors.Is(err, client.ErrInvalid):
		r.Description = "The token is not valid"
	case errors.Is(err, client.ErrRefused), errors.Is(err, client.ErrKeyChanged), errors.Is(err, client.ErrConfig),
		errors.Is(err, revokdauth.ErrConfig), errors.Is(err, ErrConfig):
		const description = "The request has failed, and a retry will not help"
		return Refusal{Status: http.StatusInternalServerError, Code: "server_error", Description: description}
	default:
		return c.unavailableRefusal("The request cannot be completed at the moment")
	}

	r.Challenge = bearerChallenge(c.Realm, r.Code, r.Description)
	return r
}

func (c *Config) unavailableRefusal(description string) Refusal {
	return Refusal{
		Status: http.StatusServiceUnavailable, Code: "temporarily_unavailable",
		Description: description, RetryAfter: max(c.RetryAfter, time.Second),
	}
}

// bearerChallenge returns the value of a WWW-Authenticate header (RFC 6750). Empty parameters are left out.
func bearerChallenge(realm, code, description string) string {
	var params []string
	for _, p := range [][2]string{{"realm", realm}, {"error", code}, {"error_description", description}} {
		if p[1] != "" {
			params = append(params, p[0]+`="`+p[1]+`"`)
		}
	}
	if len(params) == 0 {
		return "Bearer"
	}
	return "Bearer " + strings.Join(params, ", ")
}

// Write answers a request with the headers, the status and, if there is a code, a JSON body with error and
// error_description.
func (r Refusal) Write(w http.ResponseWriter) {
	h := w.Header()
	h.Set("Cache-Control", "no-store")
	if r.Challenge != "" {
		h.Set("WWW-Authenticate", r.Challenge)
	}
	if r.RetryAfter > 0 {
		h.Set("Retry-After", strconv.FormatInt(int64((r.RetryAfter+time.Second-1)/time.Second), 10))
	}

	if r.Code == "" {
		w.WriteHeader(r.Status)
		return
	}

	// Marshal cannot fail for a map of strings.
	body, _ := json.Marshal(map[string]string{"error": r.Code, "error_description": r.Description})
	h.Set("Content-Type", "application/json")
	w.WriteHeader(r.Status)
	_, _ = w.Write(body) // an error only means that the caller has disconnected
}

// Token returns the bearer token in the Authorization header. Errors match [ErrNoToken], also if the header has another
// scheme, or [ErrRequest].
//
// Nobody may have verified that token, for example behind [Cookie]. revokdauth.Token returns the verified one.
func Token(r *http.Request) (string, error) {
	values := r.Header.Values("Authorization")
	if len(values) == 0 {
		return "", ErrNoToken
	}

	scheme, token, found := strings.Cut(values[0], " ")
	switch {
	case len(values) > 1:
		return "", fmt.Errorf("%w: more than one Authorization header", ErrRequest)
	case !strings.EqualFold(scheme, "Bearer"):
		return "", ErrNoToken
	}

	token = strings.Trim(token, " ")
	// Two calls of Contains are faster than one of ContainsAny.
	if !found || token == "" || strings.Contains(token, " ") || strings.Contains(token, ",") {
		return "", fmt.Errorf("%w: want Bearer and one token", ErrRequest)
	}
	return token, nil
}

type contextKey struct{}

// RevokdClaimsKey is a marker method by which package revokdauth recognizes this key. Once that package has accepted a
// JWT, it hides the claims that outer middleware has stored under the key.
func (contextKey) RevokdClaimsKey() {}

// NewContext returns a copy of ctx that carries the claims c, for [FromContext] to return.
func NewContext(ctx context.Context, c *revocation.Claims) context.Context {
	return context.WithValue(ctx, contextKey{}, c)
}

// FromContext returns the claims that the middleware has accepted for this request, or nil. They must not be changed.
func FromContext(ctx context.Context) *revocation.Claims {
	if c, ok := ctx.Value(contextKey{}).(*revocation.Claims); ok {
		return c
	}
	return revokdauth.Claims(ctx)
}
