package revokdhttp

import (
	"cmp"
	"errors"
	"net/http"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
)

// An Option changes where [Protect] finds the token, whether it needs one, or how it refuses a request.
type Option func(*options)

type options struct {
	findToken func(*http.Request) (string, error)
	onError   func(http.ResponseWriter, *http.Request, Refusal, error)
	optional  bool
	cookie    string // the name of the token's cookie; empty without [Cookie]
}

// Optional lets a request without a token pass. For its handler revokdauth.Claims is nil. A token that is present must
// be valid and not revoked, as without Optional.
//
// An Authorization header with another scheme than Bearer is refused, because it may have a revoked token that a
// handler would read. [TokenFrom] can find the token there, or ignore the header.
func Optional() Option { return func(o *options) { o.optional = true } }

// TokenFrom takes the token from find in place of the Authorization header. An empty result means no token.
func TokenFrom(find func(*http.Request) string) Option {
	return tokenFrom(find, "")
}

// tokenFrom implements [TokenFrom] and [Cookie]. cookie is the name of the cookie that find reads, if any.
func tokenFrom(find func(*http.Request) string, cookie string) Option {
	return func(o *options) {
		o.findToken = func(r *http.Request) (string, error) { return find(r), nil }
		o.cookie = cookie
	}
}

// Cookie takes the token from a cookie in place of the Authorization header. Browsers send cookies by themselves, so
// such a service needs protection against cross-site requests, such as [http.CrossOriginProtection].
//
// The cookie is cleared when a request is refused because its token is revoked, and when a [LogoutHandler] revokes that
// token. After any other refusal the cookie stays. An expired token, for example, may still be renewed by another
// route.
//
// In the first 10 s after a revocation, the refusal of a background request could arrive after the response to a
// password change, and delete the new cookie. So it sets the cookie revoked.NAME instead, with a hash of the token.
// From then on [Optional] treats that browser as a guest, and hides the token's cookie from its handler. The next page
// behind Protect clears the cookie, and so does a refusal after those 10 s. Until then other routes still see it. If
// the user logs in while that page loads, in another tab, the page clears the new cookie.
//
// A background request is known by its header Sec-Fetch-Mode, or else by an Accept header that names other types than
// HTML. A refusal always clears the cookie after a block or a logout of the other devices, and for a minimum version,
// which has no time.
//
// A logout and the first refusal clear only a cookie with Path=/ and no Domain. If the browser comes back with the same
// token, further refusals try each Domain and Path, and count in a cookie whose name begins with "revokd-". Clear a
// Partitioned one yourself, in [OnError] and your own logout handler. A cookie that OnError sets replaces the cleared
// one. To clear nothing, read the cookie with [TokenFrom].
//
// If a login page redirects users who are logged in, put it behind [Optional], or the browser can loop between the two
// pages. Show the form also in OnError, because Optional rejects an expired or invalid token:
//
//	optional, err := revokdhttp.Protect(revoked, cfg, revokdhttp.Cookie("session"), revokdhttp.Optional(),
//		revokdhttp.OnError(func(w http.ResponseWriter, r *http.Request, _ revokdhttp.Refusal, _ error) {
//			showForm(w, r)
//		}))
//	...
//	mux.Handle("GET /login", optional(loginPage)) // it redirects if revokdauth.Claims is not nil, or shows the form
//	mux.HandleFunc("POST /login", logIn)
func Cookie(name string) Option {
	return tokenFrom(func(r *http.Request) string {
		c, err := r.Cookie(name)
		if err != nil {
			return ""
		}
		return c.Value
	}, name)
}

// OnError lets answer respond to a refused request in place of [Refusal.Write]. Its last argument is the reason.
//
// If [Cookie] clears the cookie, the header Set-Cookie is already set. answer may delete it, or set a new cookie.
func OnError(answer func(http.ResponseWriter, *http.Request, Refusal, error)) Option {
	return func(o *options) { o.onError = answer }
}

// Protect returns middleware that lets a request pass only if its bearer token is valid by cfg and not revoked. The
// handlers behind it get the user, the claims and the logouts from package revokdauth. Errors are those of
// [revokdauth.New].
func Protect(c *client.Client, cfg revokdauth.Config, opts ...Option) (func(http.Handler) http.Handler, error) {
	v, err := revokdauth.New(c, cfg)
	if err != nil {
		return nil, err
	}

	o := options{findToken: Token}
	for _, set := range opts {
		set(&o)
	}

	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			ctx := r.Context()
			raw, err := o.findToken(r)
			raw = cmp.Or(raw, hiddenToken(ctx, o.cookie))
			marked := o.cookie != "" && checkMark(w.Header(), r, o.cookie, raw)
			guest, sent := o.optional && marked, r
			if guest {
				r = withoutCookie(r, o.cookie)
			}

			if guest || o.optional && isAnonymous(r, raw, err) {
				ctx = client.WithAfter(ctx, r.Header[client.HeaderAfter]...)
				err = nil
			} else if err == nil {
				ctx, err = v.Verify(ctx, raw, r.Header[client.HeaderAfter]...)
			}
			if o.cookie != "" && raw != "" {
				cookie := &tokenCookie{name: o.cookie, raw: raw, hidden: guest, verifier: v, request: sent}
				ctx = cookie.track(ctx)
				// A guest's other requests may stay open for long, and the user may log in meanwhile.
				if shouldClearCookie(err) || marked && (err != nil || guest && loadsPage(r)) {
					dropCookie(w.Header(), c, cookie)
				}
			}

			switch {
			case err == nil:
				next.ServeHTTP(w, r.WithContext(ctx))
			case o.onError != nil:
				o.onError(w, r, RefusalOf(err), err)
			default:
				RefusalOf(err).Write(w)
			}
		})
	}, nil
}

// isAnonymous reports whether r carries no credential at all. raw and err are the results of options.findToken for r.
func isAnonymous(r *http.Request, raw string, err error) bool {
	return err == nil && raw == "" || errors.Is(err, ErrNoToken) && r.Header.Get("Authorization") == ""
}

// Check is [Protect] for a service whose own middleware has verified the token. raw must be exactly the string that was
// verified: see [revokdauth.Check]. If the token may pass, Check returns the request for the next handler and true.
// Otherwise it has answered the request, and the caller must stop.
func Check(w http.ResponseWriter, r *http.Request, c *client.Client, raw string) (_ *http.Request, ok bool) {
	ctx, err := revokdauth.Check(r.Context(), c, raw, r.Header[client.HeaderAfter]...)
	if err != nil {
		RefusalOf(err).Write(w)
		return r, false
	}
	return r.WithContext(ctx), true
}

// RefusalOf returns the HTTP response for an error of package client or its subpackages, such as that of a logout. The
// status is 503, with Retry-After, only if a retry may help or the error is unknown. The documentation of package
// client lists the status for each error.
//
// The errors of a JWT library are unknown here, so even that for an expired token gives 503. Answer those yourself.
func RefusalOf(err error) Refusal { return new(Config).Refusal(err) }
