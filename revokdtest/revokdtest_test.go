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

// bubble runs f in virtual time.
func bubble(t *testing.T, f func(*testing.T)) {
	t.Helper()
	if raceEnabled {
		t.Skip("testing/synctest under the race detector may crash in Go 1.26: go.dev/issue/76691")
	}
	t.Parallel()
	synctest.Test(t, f)
}

// checker returns a function that fails the test unless a service's verdict on a token is want.
func checker(t *testing.T, node *revokdtest.Node, cfg revokdauth.Config) func(token string, want error) {
	cfg.Secret = node.Secret
	v, err := revokdauth.New(node.Client, cfg)
	if err != nil {
		t.Fatal(err)
	}
	return func(token string, want error) {
		t.Helper()
		if _, err := v.Verify(t.Context(), token); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func must(t *testing.T) func(client.Receipt, error) {
	return func(_ client.Receipt, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
}

// Nodes of parallel tests share nothing, and the environment does not reach them.
func TestParallel(t *testing.T) {
	t.Setenv("REVOKD_URL", "not a URL")
	secret := revokdtest.WithSecret([]byte("the same secret in all of these tests"))
	for i := range 4 {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			node := revokdtest.New(t, secret)
			t.Parallel()
			check, token := checker(t, node, revokdauth.Config{}), node.Token(7)
			check(token, nil)
			must(t)(node.BlockWho(t.Context(), client.User(7)))
			check(token, client.ErrRevoked)
		})
	}
}

func TestOutage(t *testing.T) {
	for name, test := range map[string]struct {
		cfg  client.Config
		want error
	}{
		"deny":       {client.Config{}, client.ErrUnknown},
		"patient":    {client.Config{MaxStaleness: 24 * time.Hour}, client.ErrUnknown},
		"deny after": {client.Config{OnUnknown: client.DenyAfter(time.Minute)}, client.ErrUnknown},
		"allow":      {client.Config{OnUnknown: client.Allow()}, nil},
	} {
		story := func(t *testing.T) {
			node := revokdtest.New(t, revokdtest.WithClient(test.cfg))
			check := checker(t, node, revokdauth.Config{})
			for range 2 {
				good, revoked := node.Token("alice"), node.Token("alice")
				must(t)(node.Logout(t.Context(), revoked))
				check(good, nil)
				node.Cut()
				if _, err := node.Logout(t.Context(), good); !errors.Is(err, client.ErrUnavailable) {
					t.Errorf("a logout without a connection: %v", err)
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
			story(t)
		})
		t.Run(name+" in a bubble", func(t *testing.T) { bubble(t, story) })
	}
}

// Each logout returns at a whole second, where time then stands still. The tokens of that instant must not survive.
func TestLogoutsInABubble(t *testing.T) {
	bubble(t, func(t *testing.T) {
		node := revokdtest.New(t)
		check := checker(t, node, revokdauth.Config{})
		for range 3 {
			time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second))) // a logout on a whole second is the hardest
			phone, laptop := node.Token("alice"), node.Token("alice")
			must(t)(node.LogoutOtherDevices(t.Context(), laptop))
			check(phone, client.ErrRevoked)
			check(laptop, nil)
			phone = node.Token("alice")
			check(phone, nil)
			must(t)(node.LogoutEverywhere(t.Context(), laptop))
			check(phone, client.ErrRevoked)
			check(laptop, client.ErrRevoked)
			check(node.Token("alice"), nil)
		}
	})
}

func TestTimePassesInABubble(t *testing.T) {
	bubble(t, func(t *testing.T) {
		node := revokdtest.New(t, revokdtest.WithTokenLifetime(time.Minute))
		check, token := checker(t, node, revokdauth.Config{}), node.Token("alice")
		node.Cut()
		time.Sleep(20 * time.Second) // virtual: within the staleness bound
		check(token, nil)
		time.Sleep(20 * time.Second) // virtual: beyond it
		check(token, client.ErrUnknown)
		node.Restore()
		check(token, nil)
		time.Sleep(21 * time.Second) // virtual: the token expires
		check(token, revokdauth.ErrInvalidToken)
		check(node.Token("alice"), nil)
	})
}

// The node accepts the tokens of the application's own login, and Token makes the same kind.
func TestApplicationsClaims(t *testing.T) {
	t.Parallel()
	secret := []byte("the secret of the application")
	node := revokdtest.New(t, revokdtest.WithSecret(secret), revokdtest.WithUserClaim("account"),
		revokdtest.WithSessionClaim("device"), revokdtest.WithClaims(revokdtest.Claims{"aud": "shop"}))
	check := checker(t, node, revokdauth.Config{Audience: []string{"shop"}})
	own, err := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{
		"account": 42, "device": "phone", "aud": "shop", "iat": time.Now().Unix(), "exp": time.Now().Unix() + 3*86400,
	}).SignedString(secret)
	if err != nil {
		t.Fatal(err)
	}
	laptop := node.Token(42)
	check(own, nil)
	check(node.Token(42, revokdtest.Claims{"aud": nil}), revokdauth.ErrInvalidToken)
	must(t)(node.Logout(t.Context(), node.Token(42, revokdtest.Claims{"device": "phone"})))
	check(own, client.ErrRevoked)
	check(laptop, nil)
	must(t)(node.BlockWho(t.Context(), client.User(42)))
	check(laptop, client.ErrRevoked)
	check(node.Token(43), nil)
}

func TestSigningKeys(t *testing.T) {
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
		check, token := checker(t, node, revokdauth.Config{PublicKey: key.Public()}), node.Token("alice")
		check(token, nil)
		must(t)(node.Logout(t.Context(), token))
		check(token, client.ErrRevoked)
	}
}

// ended is a test that keeps its cleanups to itself.
type ended struct {
	*testing.B
	cleanups []func()
}

func (e *ended) Cleanup(f func()) { e.cleanups = append([]func(){f}, e.cleanups...) }

func BenchmarkNew(b *testing.B) {
	for b.Loop() {
		test := &ended{B: b}
		revokdtest.New(test)
		for _, f := range test.cleanups {
			f()
		}
	}
}
