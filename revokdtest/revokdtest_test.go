package revokdtest_test

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"errors"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/internal/testkit/leaktest"
	"github.com/revokd/revokd/revokdtest"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

// bubble runs f in virtual time, in parallel with other tests.
func bubble(t *testing.T, f func(*testing.T)) {
	t.Helper()
	if raceEnabled {
		t.Skip("testing/synctest under the race detector may crash in Go 1.26: go.dev/issue/76691")
	}
	t.Parallel()
	synctest.Test(t, f)
}

// newChecker returns a function that fails the test unless a service's verdict on a token is want.
func newChecker(t *testing.T, node *revokdtest.Node, cfg revokdauth.Config) func(token string, want error) {
	cfg.Secret = node.Secret
	v, err := revokdauth.New(node.Client, cfg)
	if err != nil {
		t.Fatal(err)
	}
	return func(token string, want error) {
		t.Helper()
		if _, err := v.Verify(t.Context(), token); !errors.Is(err, want) {
			t.Errorf("Verify = %v, want %v", err, want)
		}
	}
}

// mustWrite returns a function that takes the results of a write, and ends the test if the write has failed.
func mustWrite(t *testing.T) func(client.Receipt, error) {
	return func(_ client.Receipt, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("the write = %v, want success", err)
		}
	}
}

// Nodes of parallel tests share nothing, and the environment does not reach them.
func TestParallelNodesShareNothing(t *testing.T) {
	t.Setenv("REVOKD_URL", "not a URL")
	secret := revokdtest.WithSecret([]byte("the same secret in all of these tests"))
	for i := range 4 {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			node := revokdtest.New(t, secret)
			t.Parallel()
			// All subtests block user 7. If they shared state, a later one would find the user blocked already.
			check, token := newChecker(t, node, revokdauth.Config{}), node.Token(7)
			check(token, nil)
			mustWrite(t)(node.BlockWho(t.Context(), client.User(7)))
			check(token, client.ErrRevoked)
		})
	}
}

// Cut disconnects the client, so that writes fail. Outage also makes its replica stale: a valid token then gets what
// Config.OnUnknown says, and a revoked one stays revoked. Restore undoes both. All of that holds in real time and in
// the virtual time of a synctest bubble, and for a second outage too.
func TestOutageFollowsOnUnknownUntilRestore(t *testing.T) {
	for name, test := range map[string]struct {
		cfg  client.Config
		want error // for a valid token during the outage
	}{
		"deny":              {cfg: client.Config{}, want: client.ErrUnknown},
		"long MaxStaleness": {cfg: client.Config{MaxStaleness: 24 * time.Hour}, want: client.ErrUnknown},
		"deny after":        {cfg: client.Config{OnUnknown: client.DenyAfter(time.Minute)}, want: client.ErrUnknown},
		"allow":             {cfg: client.Config{OnUnknown: client.Allow()}, want: nil},
	} {
		scenario := func(t *testing.T) {
			node := revokdtest.New(t, revokdtest.WithClient(test.cfg))
			check := newChecker(t, node, revokdauth.Config{})
			for range 2 {
				good, revoked := node.Token("alice"), node.Token("alice")
				mustWrite(t)(node.Logout(t.Context(), revoked))
				check(good, nil)

				node.Cut()
				if _, err := node.Logout(t.Context(), good); !errors.Is(err, client.ErrUnavailable) {
					t.Errorf("Logout after Cut = %v, want ErrUnavailable", err)
				}

				node.Outage()
				check(good, test.want)
				check(revoked, client.ErrRevoked)

				node.Restore()
				check(good, nil)
				check(revoked, client.ErrRevoked)
			}
		}

		t.Run(name, func(t *testing.T) {
			t.Parallel()
			scenario(t)
		})
		t.Run(name+" in a bubble", func(t *testing.T) { bubble(t, scenario) })
	}
}

// In a synctest bubble, time often stands still at a whole second. A logout at such an instant still revokes the tokens
// that were issued just before it, and not those issued after it.
func TestLogoutAtWholeSecondInABubble(t *testing.T) {
	bubble(t, func(t *testing.T) {
		node := revokdtest.New(t)
		check := newChecker(t, node, revokdauth.Config{})
		for range 3 {
			time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second))) // until the next whole second
			phone, laptop := node.Token("alice"), node.Token("alice")
			mustWrite(t)(node.LogoutOtherDevices(t.Context(), laptop))
			check(phone, client.ErrRevoked)
			check(laptop, nil)

			// The phone logs in again, and then all devices are logged out.
			phone = node.Token("alice")
			check(phone, nil)
			mustWrite(t)(node.LogoutEverywhere(t.Context(), laptop))
			check(phone, client.ErrRevoked)
			check(laptop, client.ErrRevoked)
			check(node.Token("alice"), nil)
		}
	})
}

// In a synctest bubble, time.Sleep makes a disconnected client stale and lets tokens expire.
func TestTimePassesInABubble(t *testing.T) {
	bubble(t, func(t *testing.T) {
		node := revokdtest.New(t, revokdtest.WithTokenLifetime(time.Minute))
		check, token := newChecker(t, node, revokdauth.Config{}), node.Token("alice")

		node.Cut()
		time.Sleep(20 * time.Second) // still within the MaxStaleness of 30 s
		check(token, nil)
		time.Sleep(20 * time.Second) // now beyond MaxStaleness
		check(token, client.ErrUnknown)

		node.Restore()
		check(token, nil)
		time.Sleep(21 * time.Second) // the token is now 61 s old
		check(token, revokdauth.ErrInvalidToken)
		check(node.Token("alice"), nil)
	})
}

// The node accepts the tokens of the application's own login, and Token makes the same kind.
func TestNodeAcceptsApplicationsOwnTokens(t *testing.T) {
	t.Parallel()
	secret := []byte("the secret of the application")
	node := revokdtest.New(t, revokdtest.WithSecret(secret), revokdtest.WithUserClaim("account"),
		revokdtest.WithSessionClaim("device"), revokdtest.WithClaims(revokdtest.Claims{"aud": "shop"}))
	check := newChecker(t, node, revokdauth.Config{Audience: []string{"shop"}})

	own, err := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{
		"account": 42, "device": "phone", "aud": "shop", "iat": time.Now().Unix(), "exp": time.Now().Unix() + 3*86400,
	}).SignedString(secret)
	if err != nil {
		t.Fatal(err)
	}

	laptop := node.Token(42)
	check(own, nil)
	// A nil value removes the claim, and the verifier rejects a token without the audience.
	check(node.Token(42, revokdtest.Claims{"aud": nil}), revokdauth.ErrInvalidToken)

	// The session is in "device", so logging out another token of the phone revokes the application's token too.
	mustWrite(t)(node.Logout(t.Context(), node.Token(42, revokdtest.Claims{"device": "phone"})))
	check(own, client.ErrRevoked)
	check(laptop, nil)

	// The user is in "account".
	mustWrite(t)(node.BlockWho(t.Context(), client.User(42)))
	check(laptop, client.ErrRevoked)
	check(node.Token(43), nil)
}

// With an RSA, ECDSA or Ed25519 key, Token signs tokens that the public key verifies and that the node can log out.
func TestTokensWorkWithEachKindOfSigningKey(t *testing.T) {
	t.Parallel()
	rs, err1 := rsa.GenerateKey(rand.Reader, 2048)
	es256, err2 := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	es384, err3 := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	_, ed, err4 := ed25519.GenerateKey(nil)
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		t.Fatal(err)
	}

	for _, key := range []crypto.Signer{rs, es256, es384, ed} {
		node := revokdtest.New(t, revokdtest.WithSigningKey(key))
		check, token := newChecker(t, node, revokdauth.Config{PublicKey: key.Public()}), node.Token("alice")
		check(token, nil)
		mustWrite(t)(node.Logout(t.Context(), token))
		check(token, client.ErrRevoked)
	}
}

// cleanupRecorder collects cleanups, last one first, so that a benchmark can run them after each iteration.
type cleanupRecorder struct {
	*testing.B
	cleanups []func()
}

func (r *cleanupRecorder) Cleanup(f func()) { r.cleanups = append([]func(){f}, r.cleanups...) }

// BenchmarkNew measures starting and closing a node with its client.
func BenchmarkNew(b *testing.B) {
	for b.Loop() {
		test := &cleanupRecorder{B: b}
		revokdtest.New(test)
		for _, f := range test.cleanups {
			f()
		}
	}
}

// A password reset returns at the next whole second, without the margin for logins in flight.
func TestPasswordResetHasNoMargin(t *testing.T) {
	bubble(t, func(t *testing.T) {
		node := revokdtest.New(t)
		check, token, began := newChecker(t, node, revokdauth.Config{}), node.Token("ann"), time.Now()

		mustWrite(t)(node.ResetPassword(t.Context(), client.User("ann"), func() error { return nil }))
		if took := time.Since(began); took > 1100*time.Millisecond {
			t.Errorf("ResetPassword took %v, want at most a second", took)
		}
		check(token, client.ErrRevoked)
		check(node.Token("ann"), nil)
	})
}
