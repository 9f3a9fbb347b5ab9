package revokdauth_test

import (
	"cmp"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdhttp"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/token"
	"github.com/revokd/revokd/revokdtest"
)

// must returns v, and panics if err is not nil.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// call sends the token raw and the consistency token after to a protected service. It returns the HTTP status, and runs
// handler if the request passes.
type call func(raw, after string, handler func(context.Context)) int

// overHTTP returns a call that goes through the middleware protect.
func overHTTP(protect func(http.Handler) http.Handler) call {
	return func(raw, after string, handler func(context.Context)) int {
		r, w := httptest.NewRequest(http.MethodGet, "/", nil), httptest.NewRecorder()
		if raw != "" {
			r.Header.Set("Authorization", "Bearer "+raw)
		}
		if after != "" {
			r.Header.Set(client.HeaderAfter, after)
		}
		protect(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { handler(r.Context()) })).ServeHTTP(w, r)
		return w.Code
	}
}

// protections are the ways to protect a service.
var protections = map[string]func(*client.Client, revokdauth.Config) call{
	"http": func(c *client.Client, cfg revokdauth.Config) call { return overHTTP(must(revokdhttp.Protect(c, cfg))) },
	"Verify": func(c *client.Client, cfg revokdauth.Config) call { // as revokdgrpc and fiber call it
		v := must(revokdauth.New(c, cfg))
		return func(raw, after string, handler func(context.Context)) int {
			ctx, err := v.Verify(client.WithAfter(context.Background(), after), raw)
			if err != nil {
				return revokdhttp.RefusalOf(err).Status
			}
			handler(ctx)
			return http.StatusOK
		}
	},
	"own middleware": func(c *client.Client, cfg revokdauth.Config) call {
		return overHTTP(func(next http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				raw, _ := revokdhttp.Token(r)
				verified, err := jwt.Parse(raw, func(*jwt.Token) (any, error) { return cfg.Secret, nil },
					jwt.WithIssuer(cfg.Issuer), jwt.WithAudience(cfg.Audience...))
				if err != nil {
					w.WriteHeader(http.StatusUnauthorized)
				} else if r, ok := revokdhttp.Check(w, r, c, verified.Raw); ok {
					next.ServeHTTP(w, r)
				}
			})
		})
	},
}

// expect fails unless a request with raw gets the status want, and reaches the handler exactly if that is 200. It asks
// three times, so that the cache answers too.
func (c call) expect(t *testing.T, what, raw string, want int) {
	t.Helper()
	for attempt := range 3 {
		passed, wantPassed := false, want == 200
		if got := c(raw, "", func(context.Context) { passed = true }); got != want || passed != wantPassed {
			t.Errorf("%s, request %d: status %d, want %d; the handler ran: %v", what, attempt+1, got, want, passed)
			return
		}
	}
}

// eachProtection runs test for each of protections, with a new node and in virtual time. The service accepts the tokens
// of that node, which have the issuer "i" and the audience "shop".
func eachProtection(t *testing.T, test func(*testing.T, *revokdtest.Node, call), opts ...revokdtest.Option) {
	for name, protect := range protections {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ours := revokdtest.WithClaims(revokdtest.Claims{"iss": "i", "aud": "shop"})
				n := revokdtest.New(t, append([]revokdtest.Option{ours}, opts...)...)
				cfg := revokdauth.Config{Secret: n.Secret, Issuer: "i", Audience: []string{"shop"}}
				test(t, n, protect(n.Client, cfg))
			})
		})
	}
}

// A good token gets 200, and a missing, invalid or revoked one 401, also if it was accepted before. While the client
// cannot tell whether a token is revoked, the status is 503.
func TestStatusFollowsVerdict(t *testing.T) {
	eachProtection(t, func(t *testing.T, n *revokdtest.Node, c call) {
		good, revoked := n.Token("alice"), n.Token("bob")
		short := n.Token("alice", revokdtest.Claims{"exp": time.Now().Unix() + 2})
		for _, raw := range []string{good, revoked, short} {
			c.expect(t, "a good token", raw, 200)
		}

		// Revoke one of the accepted tokens, and let another expire.
		must(n.Logout(t.Context(), revoked))
		time.Sleep(2 * time.Second) // virtual: a short-lived token expires
		payload := func(raw string) string { return strings.Split(raw, ".")[1] }
		for what, raw := range map[string]string{
			"no token": "", "garbage": "a.b.c", "revoked": revoked, "expired": short,
			"another payload":  strings.Replace(good, payload(good), payload(n.Token("root")), 1),
			"another issuer":   n.Token("alice", revokdtest.Claims{"iss": "other"}),
			"another audience": n.Token("alice", revokdtest.Claims{"aud": []string{"other"}}),
			"too early":        n.Token("alice", revokdtest.Claims{"nbf": time.Now().Unix() + 120}),
		} {
			c.expect(t, what, raw, 401)
		}
		c.expect(t, "a good token", good, 200)

		// A consistency token names writes that the check must see. If it is unreadable, the verdict is unknown.
		if got := c(good, strings.Repeat("x", 4096), func(context.Context) {}); got != 503 {
			t.Errorf("status with an unreadable consistency token = %d, want 503", got)
		}

		// In an outage, the client can be sure only of the revocations that it has already received.
		n.Outage()
		c.expect(t, "a good token in an outage", good, 503)
		c.expect(t, "a revoked token in an outage", revoked, 401)
		n.Restore()
		c.expect(t, "a good token after the outage", good, 200)
	})
}

// With OnUnknown set to Allow, a good token still passes in an outage.
func TestFailOpenAcceptsTokensInOutage(t *testing.T) {
	eachProtection(t, func(t *testing.T, n *revokdtest.Node, c call) {
		raw := n.Token("alice")
		c.expect(t, "a good token", raw, 200)
		n.Outage()
		c.expect(t, "a good token in an outage", raw, 200)
	}, revokdtest.WithClient(client.Config{OnUnknown: client.Allow()}))
}

// In Filter mode, a client makes no [revocation.Summary] of a token, and refuses a cached token after its logout. A
// summary would let the cache accept the token by itself, which is unsafe because such a client does not hold all
// revocations in memory.
func TestCacheDoesNotAnswerInFilterMode(t *testing.T) {
	eachProtection(t, func(t *testing.T, n *revokdtest.Node, c call) {
		raw := n.Token("alice")
		c.expect(t, "a good token", raw, 200)
		claims := must(token.ParseUnverified(raw))
		if s := replica.Of(n.Client).Summarize(claims, revocation.Summary{}); s != (revocation.Summary{}) {
			t.Errorf("Summarize = %+v, want the zero Summary", s)
		}
		must(n.Logout(t.Context(), raw))
		c.expect(t, "a revoked token", raw, 401)
	}, revokdtest.WithClient(client.Config{Mode: client.Filter}))
}

// Each of the three logouts ends the sessions that its name says, and neither those of other users nor later logins.
// Outside a request it returns ErrNoToken.
func TestLogoutsEndTheRightSessions(t *testing.T) {
	eachProtection(t, func(t *testing.T, n *revokdtest.Node, c call) {
		for i, l := range []struct {
			logout      func(context.Context, ...client.Option) (client.Receipt, error)
			this, other int // the status afterwards, of the session that logs out and of another of its user
		}{
			{logout: revokdauth.Logout, this: 401, other: 200},
			{logout: revokdauth.LogoutEverywhere, this: 401, other: 401},
			{logout: revokdauth.LogoutOtherDevices, this: 200, other: 401},
		} {
			// Each call of Token begins a new session. The case's index serves as the user's id.
			this, other, otherUser := n.Token(i), n.Token(i), n.Token("stranger")
			for _, raw := range []string{this, other, otherUser} {
				c.expect(t, "before the logout", raw, 200)
			}

			c(this, "", func(ctx context.Context) { must(l.logout(ctx)) })
			c.expect(t, fmt.Sprint("this session after logout ", i), this, l.this)
			c.expect(t, fmt.Sprint("another session after logout ", i), other, l.other)
			c.expect(t, "another user", otherUser, 200)
			c.expect(t, "a new login", n.Token(i), 200)

			if _, err := l.logout(t.Context()); !errors.Is(err, revokdauth.ErrNoToken) {
				t.Errorf("logout %d without a request = %v, want ErrNoToken", i, err)
			}
		}
	})
}

// A handler's context has the user and the claims of its own token, also after later requests. The user comes from the
// claim that the nodes are configured with, here "account", and not from sub.
func TestHandlerGetsUserAndClaimsOfItsToken(t *testing.T) {
	eachProtection(t, func(t *testing.T, n *revokdtest.Node, c call) {
		users := []any{"alice", 7, "<b>", "Zoë", strings.Repeat("u", 300)}
		var contexts []context.Context
		for _, user := range users {
			raw := n.Token(user, revokdtest.Claims{"sub": "other", "name": fmt.Sprint(user)})
			// Send each token three times, so that the cache answers too, and keep each handler's context.
			for range 3 {
				c(raw, "", func(ctx context.Context) { contexts = append(contexts, ctx) })
			}
		}
		if len(contexts) != 3*len(users) {
			t.Fatalf("%d requests passed, want %d", len(contexts), 3*len(users))
		}

		for i, ctx := range contexts {
			var decoded struct{ Name string }
			user, err := revokdauth.User(ctx), revokdauth.Decode(ctx, &decoded)
			name, _ := revokdhttp.FromContext(ctx).Lookup("name").AsString()
			want := fmt.Sprint(users[i/3])
			if user != want {
				t.Errorf("User = %q, want %q", user, want)
			}
			if name != want {
				t.Errorf("the claim name = %q, want %q", name, want)
			}
			if decoded.Name != want || err != nil {
				t.Errorf("Decode gives the name %q, %v; want %q, nil", decoded.Name, err, want)
			}

			// Printing the context must not leak the token.
			if printed := fmt.Sprint(ctx); strings.Contains(printed, "eyJ") { // how each JWT begins
				t.Errorf("fmt.Sprint(ctx) = %q, want no token in it", printed)
			}
		}

		// A context that belongs to no request has neither a user nor claims.
		ctx := t.Context()
		if revokdauth.User(ctx) != "" || revokdauth.Claims(ctx) != nil || revokdauth.Decode(ctx, new(any)) == nil {
			t.Errorf("outside a request: User = %q, Claims = %v, Decode = %v; want no user, no claims and an error",
				revokdauth.User(ctx), revokdauth.Claims(ctx), revokdauth.Decode(ctx, new(any)))
		}
	}, revokdtest.WithUserClaim("account"))
}

// Refresh tokens and tokens without exp are refused by default. Config.Require, Types and AllowNoExpiry change which
// tokens pass.
func TestConfigDecidesWhichClaimsPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type claims = revokdtest.Claims
		n, access := revokdtest.New(t), map[string]string{"use": "access"}
		for _, c := range []struct {
			cfg    revokdauth.Config
			claims claims // added to those of a good token; nil removes a claim
			want   int
		}{
			// A token that calls itself a refresh token, in any of the usual claims, is refused.
			{claims: claims{"typ": "Bearer", "token_use": "access"}, want: 200},
			{claims: claims{"typ": "Refresh"}, want: 401},
			{claims: claims{"type": "refresh"}, want: 401},
			{claims: claims{"token_type": "refresh"}, want: 401},
			{claims: claims{"tokenType": "REFRESH"}, want: 401},
			{claims: claims{"token_use": "refresh_token"}, want: 401},
			{claims: claims{"type": 7, "scope": "refresh_token"}, want: 200},

			// Required claims must have their value. A refresh token passes only if Require asks for one.
			{cfg: revokdauth.Config{Require: access}, claims: claims{"use": "access", "typ": "refresh"}, want: 401},
			{
				cfg:    revokdauth.Config{Require: map[string]string{"/a/b": "c"}},
				claims: claims{"a": claims{"b": "c"}}, want: 200,
			},
			{
				cfg:    revokdauth.Config{Require: map[string]string{"/typ": "refresh"}},
				claims: claims{"typ": "refresh"}, want: 200,
			},
			{
				cfg:    revokdauth.Config{Require: map[string]string{"typ": "refresh"}},
				claims: claims{"typ": "refresh"}, want: 200,
			},
			{cfg: revokdauth.Config{Require: access}, claims: claims{"use": "access"}, want: 200},
			{cfg: revokdauth.Config{Require: access}, claims: claims{"use": "renew"}, want: 401},
			{cfg: revokdauth.Config{Require: access}, want: 401},

			// Types must list the typ of the header, which is "JWT".
			{cfg: revokdauth.Config{Types: []string{"at+jwt"}}, want: 401},
			{cfg: revokdauth.Config{Types: []string{"at+jwt", "JWT"}}, want: 200},

			// A token without exp needs AllowNoExpiry, and an iat from which its lifetime counts.
			{claims: claims{"exp": nil}, want: 401},
			{claims: claims{"exp": nil, "iat": nil}, want: 401},
			{cfg: revokdauth.Config{AllowNoExpiry: true}, claims: claims{"exp": nil}, want: 200},
			{cfg: revokdauth.Config{AllowNoExpiry: true}, claims: claims{"exp": nil, "iat": nil}, want: 401},
		} {
			c.cfg.Secret = n.Secret
			for _, way := range []string{"http", "Verify"} {
				protections[way](n.Client, c.cfg).expect(t, fmt.Sprint(c.claims), n.Token("alice", c.claims), c.want)
			}
		}
	})
}

// If the nodes allow an unlimited lifetime, a token with neither exp nor iat passes with AllowNoExpiry, and only then.
// It can still be revoked.
func TestTokenWithUnlimitedLifetimeNeedsAllowNoExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := revokdtest.New(t, revokdtest.WithTokenLifetime(revocation.Unlimited))
		key := n.Token("alice", revokdtest.Claims{"exp": nil, "iat": nil})
		protections["http"](n.Client, revokdauth.Config{Secret: n.Secret}).expect(t, "by default", key, 401)
		p := protections["http"](n.Client, revokdauth.Config{Secret: n.Secret, AllowNoExpiry: true})
		p.expect(t, "allowed", key, 200)
		must(n.Client.RevokeToken(t.Context(), key))
		p.expect(t, "revoked", key, 401)
	})
}

// If a request passes middleware for two credentials, such as an API key and a JWT, FromContext returns the claims of
// the one that was accepted last.
func TestInnerClaimsWin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, key := revokdtest.New(t), new(revocation.Claims)
		raw, cfg := n.Token("alice"), revokdauth.Config{Secret: n.Secret}

		// key stands for the claims of an API key, which outer middleware has accepted. Accept a JWT after it, in each
		// of the four ways.
		outer := revokdhttp.NewContext(t.Context(), key)
		r, w := httptest.NewRequestWithContext(outer, http.MethodGet, "/", nil), httptest.NewRecorder()
		r.Header.Set("Authorization", "Bearer "+raw)
		checked, _ := revokdhttp.Check(w, r, n.Client, raw)
		inner := map[string]context.Context{
			"Verify":           must(must(revokdauth.New(n.Client, cfg)).Verify(outer, raw)),
			"revokdauth.Check": must(revokdauth.Check(outer, n.Client, raw)),
			"revokdhttp.Check": checked.Context(),
			"revokdhttp":       outer, // replaced by the handler below
		}
		must(revokdhttp.Protect(n.Client, cfg))(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			inner["revokdhttp"] = r.Context()
		})).ServeHTTP(w, r)

		for name, ctx := range inner {
			c := revokdauth.Claims(ctx)
			if c == nil || revokdhttp.FromContext(ctx) != c {
				t.Errorf("%s: FromContext = %p, want the non-nil claims of the JWT, %p",
					name, revokdhttp.FromContext(ctx), c)
			}
			if got := revokdhttp.FromContext(revokdhttp.NewContext(ctx, key)); got != key {
				t.Errorf("%s: FromContext after NewContext = %p, want the newer claims, %p", name, got, key)
			}
		}
	})
}

// With the option Cookie, the token is read from that cookie and not from the Authorization header. With OnError, the
// callback gets the refusal and writes the response, here a 302.
func TestCookieSuppliesTokenAndOnErrorResponds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := revokdtest.New(t)
		var refused revokdhttp.Refusal
		handler := must(revokdhttp.Protect(n.Client, revokdauth.Config{Secret: n.Secret}, revokdhttp.Cookie("session"),
			revokdhttp.OnError(func(w http.ResponseWriter, _ *http.Request, r revokdhttp.Refusal, _ error) {
				refused = r
				w.WriteHeader(http.StatusFound)
			})))(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))

		for _, c := range []struct {
			header, value string
			status        int
			challenge     string
		}{
			{header: "Cookie", value: "session=" + n.Token("alice"), status: 200},
			{header: "Authorization", value: "Bearer " + n.Token("alice"), status: 302, challenge: "Bearer"},
			{
				header: "Cookie", value: "session=" + n.Token("alice", revokdtest.Claims{"exp": time.Now().Unix()}),
				status:    302,
				challenge: `Bearer error="invalid_token", error_description="The access token has expired"`,
			},
		} {
			r, w := httptest.NewRequest(http.MethodGet, "/", nil), httptest.NewRecorder()
			r.Header.Set(c.header, c.value)
			handler.ServeHTTP(w, r)
			if w.Code != c.status || refused.Challenge != c.challenge {
				t.Errorf("GET with the header %s: status %d and challenge %q, want %d and %q",
					c.header, w.Code, refused.Challenge, c.status, c.challenge)
			}
		}
	})
}

// pemOf returns the public part of key as PEM.
func pemOf(key crypto.Signer) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: must(x509.MarshalPKIXPublicKey(key.Public()))})
}

// signed returns a token of alice from the issuer "i" that is valid for an hour. An empty kid is left out.
func signed(method jwt.SigningMethod, key any, kid string) string {
	t := jwt.NewWithClaims(method, jwt.MapClaims{
		"iss": "i", "sub": "alice", "iat": time.Now().Unix(), "exp": time.Now().Unix() + 3600,
	})
	if kid != "" {
		t.Header["kid"] = kid
	}
	return must(t.SignedString(key))
}

// Config.PublicKey may be a parsed key, or PEM with one or more keys. A token of another key is refused, as is one that
// uses the public key as an HMAC secret.
func TestPublicKeyInAnyFormat(t *testing.T) {
	ec, ed := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)), ed25519.NewKeyFromSeed(make([]byte, 32))
	synctest.Test(t, func(t *testing.T) {
		n := revokdtest.New(t)
		protect := func(key any) call { return protections["http"](n.Client, revokdauth.Config{PublicKey: key}) }
		for _, key := range []any{ec.Public(), pemOf(ec), string(pemOf(ec)) + string(pemOf(ed))} {
			protect(key).expect(t, "ES256", signed(jwt.SigningMethodES256, ec, ""), 200)
			protect(key).expect(t, "the public key as a secret", signed(jwt.SigningMethodHS256, pemOf(ec), ""), 401)
		}
		c := protect(ed.Public())
		c.expect(t, "EdDSA", signed(jwt.SigningMethodEdDSA, ed, ""), 200)
		c.expect(t, "another key", signed(jwt.SigningMethodES256, ec, ""), 401)
	})
}

// After the key id "old" is revoked, Config.KeyID and NoKeyID decide which tokens pass. Whoever has stolen a key
// chooses kid and iat, so only the configuration can say which key has signed a token.
func TestKeyIDDecidesWhichTokensPassAfterKeyRevocation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, ed := revokdtest.New(t), ed25519.NewKeyFromSeed(make([]byte, 32))
		kids := [...]string{"old", "new", ""}
		const withoutKID = 2 // the index of "" in kids
		const bySecret, byEd25519 = 0, 1
		// issue returns a token for each signing key and each kid.
		issue := func() (tokens [2][len(kids)]string) {
			for i, kid := range kids {
				tokens[bySecret][i] = signed(jwt.SigningMethodHS256, n.Secret, kid)
				tokens[byEd25519][i] = signed(jwt.SigningMethodEdDSA, ed, kid)
			}
			return tokens
		}

		before := issue()
		must(n.Revoke(t.Context(), client.Match{revocation.HeaderKID: "old"}))
		time.Sleep(2 * time.Minute) // virtual: the next token is issued well after the revocation
		after := issue()

		// A node that is configured with the bare secret takes it for a key without an id. So for that node, the
		// revocation of "old" does not affect a token without a kid.
		node := must(token.NewVerifier(token.Config{Issuers: []token.Issuer{{Secret: n.Secret}}, Together: true}))
		atNow := token.Options{Now: time.Now().UnixMilli()}
		verified := must(node.Verify(t.Context(), before[bySecret][withoutKID], atNow))
		if err := n.Allow(verified.Claims); err != nil {
			t.Errorf("Allow(a token without a kid, as a node sees it) = %v, want nil", err)
		}

		for _, c := range []struct {
			keyID   string
			noKeyID bool
			// The statuses for the kids "old", "new" and none, for tokens issued before and after the revocation.
			before, after [len(kids)]int
		}{
			// The configured key is the revoked one: nothing passes, whatever kid a token claims.
			{keyID: "old", before: [...]int{401, 401, 401}, after: [...]int{401, 401, 401}},
			// The key has another id, or none: only tokens that name the revoked id are refused.
			{keyID: "new", before: [...]int{401, 200, 200}, after: [...]int{401, 200, 200}},
			{noKeyID: true, before: [...]int{401, 200, 200}, after: [...]int{401, 200, 200}},
			// The id is not configured: any kid is refused, and an older token without one may be of the revoked key.
			{before: [...]int{401, 401, 503}, after: [...]int{401, 401, 200}},
		} {
			configs := []revokdauth.Config{bySecret: {Secret: n.Secret}, byEd25519: {PublicKey: ed.Public()}}
			for key, cfg := range configs {
				cfg.KeyID, cfg.NoKeyID = c.keyID, c.noKeyID
				service := protections["http"](n.Client, cfg)
				for i, kid := range kids {
					what := fmt.Sprintf("key %d, KeyID %q, NoKeyID %t, kid %q", key, c.keyID, c.noKeyID, kid)
					service.expect(t, what+", before", before[key][i], c.before[i])
					service.expect(t, what+", after", after[key][i], c.after[i])
				}
			}
		}
	})
}

// If a genuine token is refused for lack of a setting, the log names that setting once, because a 401 does not. Forged
// tokens must not cause that advice.
func TestLogNamesTheSetting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := new(logtest.Buffer)
		n := revokdtest.New(t, revokdtest.WithClient(client.Config{Slog: slog.New(slog.NewTextHandler(log, nil))}))
		c := protections["http"](n.Client, revokdauth.Config{Secret: n.Secret})
		c.expect(t, "a forged token", signed(jwt.SigningMethodHS256, []byte("another secret"), "k1"), 401)
		if log.Count("Config.") != 0 {
			t.Errorf("the log after a forged token is %q, want no advice about Config", log)
		}

		// Each of these genuine tokens needs a setting that the service lacks. expect sends each three times.
		c.expect(t, "no exp", n.Token("alice", revokdtest.Claims{"exp": nil}), 401)
		c.expect(t, "a kid", signed(jwt.SigningMethodHS256, n.Secret, "k1"), 401)
		for _, field := range []string{"Config.AllowNoExpiry", "Config.KeyID"} {
			if got := log.Count(field); got != 1 {
				t.Errorf("the log names %s %d times, want once", field, got)
			}
		}
	})
}

// New returns ErrConfig for a configuration that is incomplete, contradictory or unsafe. In the labels, "a set" is a
// key set at JWKSURL.
func TestNewRefusesBadConfig(t *testing.T) {
	ec, ed := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)), ed25519.NewKeyFromSeed(make([]byte, 32))
	synctest.Test(t, func(t *testing.T) {
		const url = "https://id.example/keys"
		n, set, shop := revokdtest.New(t), new(keySet), []string{"shop"}
		set.publish("k", ed)
		der := must(x509.MarshalPKIXPublicKey(ec.Public()))

		for what, cfg := range map[string]revokdauth.Config{
			"no key": {}, "an empty secret": {Secret: []byte("")}, "a private key": {PublicKey: ec},
			"two keys":             {Secret: n.Secret, PublicKey: ec.Public()},
			"three keys":           {Secret: n.Secret, PublicKey: ec.Public(), JWKSURL: url},
			"PEM as a secret":      {Secret: pemOf(ec)},
			"DER as a secret":      {Secret: der},
			"base64 as a secret":   {Secret: []byte(base64.StdEncoding.EncodeToString(der))},
			"a secret as a key":    {PublicKey: n.Secret},
			"a nil key":            {PublicKey: (*rsa.PublicKey)(nil)},
			"a short Ed25519 key":  {PublicKey: ed25519.PublicKey("short")},
			"the algorithm none":   {Secret: n.Secret, Algorithms: []string{"none"}},
			"too long a leeway":    {Secret: n.Secret, Leeway: time.Hour},
			"a set without TLS":    {JWKSURL: "http://id.example/keys", Issuer: "i", Audience: shop},
			"a set, no issuer":     {JWKSURL: url, Audience: shop},
			"a set, no audience":   {JWKSURL: url, Issuer: "i"},
			"an empty audience":    {JWKSURL: url, Issuer: "i", Audience: []string{""}},
			"one and any audience": {Secret: n.Secret, Audience: shop, AnyAudience: true},
			"a set with KeyID":     {JWKSURL: url, Issuer: "i", Audience: shop, KeyID: "k"},
			"a set with NoKeyID":   {JWKSURL: url, Issuer: "i", Audience: shop, NoKeyID: true},
			"an id and none":       {Secret: n.Secret, KeyID: "k", NoKeyID: true},
			"too long an id":       {Secret: n.Secret, KeyID: strings.Repeat("k", 513)},
			"one id for two keys":  {PublicKey: string(pemOf(ec)) + string(pemOf(ed)), KeyID: "k"},
			"a claim, no name":     {Secret: n.Secret, Require: map[string]string{"": "x"}},
			"a claim, no value":    {Secret: n.Secret, Require: map[string]string{"use": ""}},
		} {
			cfg.HTTPClient = &http.Client{Transport: set}
			if _, err := revokdauth.New(n.Client, cfg); !errors.Is(err, revokdauth.ErrConfig) {
				t.Errorf("New with %s = %v, want ErrConfig", what, err)
			}
		}
	})
}

// keySet is an HTTP transport that serves body as the key set, or status 502 while body is nil.
type keySet struct{ body atomic.Pointer[string] }

// publish makes key the only one in the set.
func (s *keySet) publish(kid string, key ed25519.PrivateKey) {
	x := base64.RawURLEncoding.EncodeToString(key.Public().(ed25519.PublicKey))
	s.body.Store(new(fmt.Sprintf(`{"keys":[{"kty":"OKP","crv":"Ed25519","kid":%q,"x":%q}]}`, kid, x)))
}

func (s *keySet) RoundTrip(*http.Request) (*http.Response, error) {
	body, code := s.body.Load(), http.StatusOK
	if body == nil {
		code = http.StatusBadGateway
	}
	return &http.Response{StatusCode: code, Body: io.NopCloser(strings.NewReader(*cmp.Or(body, new(""))))}, nil
}

// The keys at a JWKSURL are refreshed until the client is closed, and known keys keep working while the URL is down.
// synctest.Test fails if the goroutine that refreshes them is left.
func TestKeySetIsRefreshedUntilClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, set := revokdtest.New(t), new(keySet)
		cfg := revokdauth.Config{
			JWKSURL: "https://id.example/keys", Issuer: "i", AnyAudience: true,
			HTTPClient: &http.Client{Transport: set},
		}

		// New fails while the URL serves no keys.
		if _, err := revokdauth.New(n.Client, cfg); !errors.Is(err, token.ErrKeysUnavailable) {
			t.Fatalf("New while the key set is down = %v, want ErrKeysUnavailable", err)
		}

		// Once a key is published, its tokens pass.
		old, next := ed25519.NewKeyFromSeed(make([]byte, 32)), ed25519.NewKeyFromSeed([]byte(strings.Repeat("n", 32)))
		set.publish("old", old)
		c := protections["http"](n.Client, cfg)
		first, second := signed(jwt.SigningMethodEdDSA, old, "old"), signed(jwt.SigningMethodEdDSA, next, "next")
		c.expect(t, "the first key", first, 200)
		synctest.Wait() // let the first background fetch finish

		// The key set's URL goes down, and comes back with only the next key.
		set.body.Store(nil)
		c.expect(t, "a new key while the set is down", second, 503)
		c.expect(t, "the first key while the set is down", first, 200)
		set.publish("next", next)
		time.Sleep(11 * time.Second) // virtual: past the retry, and the rate limit that it counts against
		c.expect(t, "a removed key", first, 401)
		c.expect(t, "the new key", second, 200)

		// After Close, requests get 503, and no new verifier can be made.
		if err := n.Close(); err != nil {
			t.Fatalf("Close: %v", err)
		}
		c.expect(t, "a closed client", second, 503)
		if _, err := revokdauth.New(n.Client, cfg); !errors.Is(err, client.ErrClosed) {
			t.Errorf("New with a closed client = %v, want ErrClosed", err)
		}
	})
}

// An identity provider may go on issuing tokens for a session that was logged out, which locks the user out. No node
// sees those tokens, so the service must log that cause itself.
func TestLateTokenOfProviderIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, set, key := new(logtest.Buffer), new(keySet), ed25519.NewKeyFromSeed(make([]byte, 32))
		n := revokdtest.New(t, revokdtest.WithClient(client.Config{Slog: slog.New(slog.NewTextHandler(log, nil))}))
		set.publish("k", key)
		c := protections["http"](n.Client, revokdauth.Config{
			JWKSURL: "https://id.example/keys", Issuer: "i", AnyAudience: true,
			HTTPClient: &http.Client{Transport: set},
		})
		must(n.Client.Revoke(t.Context(), client.Match{"sid": "s"}))

		time.Sleep(time.Minute) // virtual: a token counts as late only well after its logout
		now := time.Now().Unix()
		late := jwt.NewWithClaims(jwt.SigningMethodEdDSA,
			jwt.MapClaims{"iss": "i", "sub": "ann", "sid": "s", "iat": now, "exp": now + 60})
		late.Header["kid"] = "k"
		c.expect(t, "a later token of the session", must(late.SignedString(key)), 401)
		// "provider_session" names this cause in the log. Advice to withdraw the revocation would be wrong here.
		if log.Count("provider_session") != 1 || log.Count("withdraw") != 0 {
			t.Errorf("the log is %q, want provider_session once, and no advice to withdraw", log)
		}
	})
}
