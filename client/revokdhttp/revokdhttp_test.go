package revokdhttp

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/leaktest"
)

// TestMain runs the tests, and fails if they leak goroutines.
func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

// errBad is an error that matches no sentinel. Its text must not appear in a response.
var errBad = errors.New("secret detail")

// fakeConfig returns a Config whose tokens are plain words that choose the outcome. "bad", "nokeys" and "none" yield no
// claims. "revoked", "expired", "unknown" and "odd" fail the check. Any other word passes.
func fakeConfig() Config {
	return Config{
		Claims: func(r *http.Request) (*revocation.Claims, error) {
			token, err := Token(r)
			if err != nil {
				return nil, err
			}
			switch token {
			case "bad":
				return nil, errBad
			case "nokeys":
				return nil, fmt.Errorf("%w: no keys", client.ErrUnknown)
			case "none":
				return nil, nil
			}
			c := new(revocation.Claims)
			return c, c.Set("jti", revocation.String(token))
		},
		Allow: func(c *revocation.Claims) error {
			switch jti, _ := c.Lookup("jti").AsString(); jti {
			case "revoked":
				return fmt.Errorf("%w: rule deny", client.ErrRevoked)
			case "expired":
				return client.ErrExpired
			case "unknown":
				return fmt.Errorf("%w: stale", client.ErrUnknown)
			case "odd":
				return errBad
			}
			return nil
		},
	}
}

// wrap returns the middleware of cfg around a handler that responds with "hello " and the jti.
func wrap(t *testing.T, cfg Config) http.Handler {
	t.Helper()
	mw, err := New(cfg)
	if err != nil {
		t.Fatalf("New: %v", err)
	}
	return mw(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		jti, _ := FromContext(r.Context()).Lookup("jti").AsString()
		fmt.Fprint(w, "hello ", jti)
	}))
}

// Each kind of failure gets its status, headers and body, with and without OnError. OnError gets the cause, but the
// response does not show it. The token's word chooses the failure, as fakeConfig lists.
func TestEachFailureHasItsResponse(t *testing.T) {
	const invalid = `Bearer realm="r", error="invalid_token", error_description="The access token `
	const malformed = `Bearer realm="r", error="invalid_request", ` +
		`error_description="The credentials of the request are not well-formed"`
	for _, c := range []struct {
		name, authorization string
		status              int
		challenge, retry    string // the headers WWW-Authenticate and Retry-After
		inBody              string
		cause               error // what the error for OnError must match
	}{
		{name: "good", authorization: "Bearer ok", status: 200, inBody: "hello ok"},
		{name: "scheme in another case", authorization: "bearer ok", status: 200, inBody: "hello ok"},
		{name: "no token", status: 401, challenge: `Bearer realm="r"`, cause: ErrNoToken},
		{
			name: "another scheme", authorization: "Basic YTpi", status: 401, challenge: `Bearer realm="r"`,
			cause: ErrNoToken,
		},
		{
			name: "nil claims and no error", authorization: "Bearer none", status: 401,
			challenge: `Bearer realm="r"`, cause: ErrNoToken,
		},
		{
			name: "empty", authorization: "Bearer ", status: 400, challenge: malformed,
			inBody: "invalid_request", cause: ErrRequest,
		},
		{
			name: "two words", authorization: "Bearer a b", status: 400, challenge: malformed,
			inBody: "invalid_request", cause: ErrRequest,
		},
		{
			name: "not valid", authorization: "Bearer bad", status: 401, challenge: invalid + `is not valid"`,
			inBody: "invalid_token", cause: ErrInvalidToken,
		},
		{
			name: "revoked", authorization: "Bearer revoked", status: 401,
			challenge: invalid + `has been revoked"`, inBody: "invalid_token", cause: client.ErrRevoked,
		},
		{
			name: "too old", authorization: "Bearer expired", status: 401, challenge: invalid + `has expired"`,
			inBody: "invalid_token", cause: client.ErrExpired,
		},
		{
			name: "unknown", authorization: "Bearer unknown", status: 503, retry: "3",
			inBody: "temporarily_unavailable", cause: client.ErrUnknown,
		},
		{
			name: "no keys", authorization: "Bearer nokeys", status: 503, retry: "3",
			inBody: "temporarily_unavailable", cause: client.ErrUnknown,
		},
		{
			name: "unexpected error of Allow", authorization: "Bearer odd", status: 503, retry: "3",
			inBody: "temporarily_unavailable", cause: ErrNotDecided,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg := fakeConfig()
			cfg.Realm, cfg.RetryAfter = "r", 2500*time.Millisecond // the header rounds up to 3 s
			var reported error
			onError := func(w http.ResponseWriter, _ *http.Request, r Refusal, err error) {
				reported = err
				r.Write(w)
			}

			for _, hook := range []func(http.ResponseWriter, *http.Request, Refusal, error){nil, onError} {
				cfg.OnError = hook
				r := httptest.NewRequest(http.MethodGet, "/", nil)
				if c.authorization != "" {
					r.Header.Set("Authorization", c.authorization)
				}
				w := httptest.NewRecorder()
				wrap(t, cfg).ServeHTTP(w, r)

				if w.Code != c.status {
					t.Errorf("status = %d, want %d", w.Code, c.status)
				}
				if got := w.Header().Get("WWW-Authenticate"); got != c.challenge {
					t.Errorf("WWW-Authenticate = %q, want %q", got, c.challenge)
				}
				if got := w.Header().Get("Retry-After"); got != c.retry {
					t.Errorf("Retry-After = %q, want %q", got, c.retry)
				}
				if !strings.Contains(w.Body.String(), c.inBody) || strings.Contains(w.Body.String(), "secret") {
					t.Errorf("body = %q, want %q in it, and not the text of the cause", w.Body, c.inBody)
				}
				if c.status != 200 && w.Header().Get("Cache-Control") != "no-store" {
					t.Errorf("Cache-Control = %q, want no-store", w.Header().Get("Cache-Control"))
				}
			}

			// The error that OnError got matches the cause, and no unrelated sentinel.
			if !errors.Is(reported, c.cause) {
				t.Errorf("OnError got %v, want %v", reported, c.cause)
			}
			for _, other := range []error{
				client.ErrRevoked, client.ErrUnknown, ErrNoToken, ErrRequest, ErrInvalidToken, ErrNotDecided,
			} {
				if !errors.Is(c.cause, other) && errors.Is(reported, other) {
					t.Errorf("OnError got %v, which must not match %v too", reported, other)
				}
			}
		})
	}
}

// A request with two Authorization headers gets 400, so that a good token cannot hide a revoked one.
func TestTwoAuthorizationHeadersAreRefused(t *testing.T) {
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r.Header["Authorization"] = []string{"Bearer ok", "Bearer revoked"}
	w := httptest.NewRecorder()
	wrap(t, fakeConfig()).ServeHTTP(w, r)
	if w.Code != http.StatusBadRequest {
		t.Fatalf("status with two Authorization headers = %d, want 400", w.Code)
	}
}

// The handler gets the server's own ResponseWriter. A wrapper could hide its methods for flushing and hijacking.
func TestWriterIsNotWrapped(t *testing.T) {
	mw, err := New(fakeConfig())
	if err != nil {
		t.Fatalf("New: %v", err)
	}
	w := httptest.NewRecorder()
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r.Header.Set("Authorization", "Bearer ok")
	mw(http.HandlerFunc(func(got http.ResponseWriter, _ *http.Request) {
		if got != http.ResponseWriter(w) {
			t.Errorf("the handler got a %T, want the server's own writer", got)
		}
	})).ServeHTTP(w, r)
}

// New returns ErrConfig if a required function is missing, the realm has a quote, or RetryAfter is negative.
func TestNewRefusesBadConfig(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"no Allow":      func(c *Config) { c.Allow = nil },
		"no Claims":     func(c *Config) { c.Claims = nil },
		"quoted realm":  func(c *Config) { c.Realm = `a"b` },
		"negative wait": func(c *Config) { c.RetryAfter = -1 },
	} {
		cfg := fakeConfig()
		change(&cfg)
		if _, err := New(cfg); !errors.Is(err, ErrConfig) {
			t.Errorf("New with %s = %v, want ErrConfig", name, err)
		}
	}
}
