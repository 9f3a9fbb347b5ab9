package revokdtest_test

import (
	"crypto/ed25519"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/revokdtest"
)

// Without a key, a logout that forgets client.Verified fails, and its error names that option. The order of the options
// does not matter, and the application's key still verifies the node's tokens.
func TestNoIssuerRefusesUnmarkedTokens(t *testing.T) {
	t.Parallel()
	secret := []byte("the secret of the application, long enough")
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		first, second revokdtest.Option
		app           revokdauth.Config
	}{
		{revokdtest.WithNoIssuer(), revokdtest.WithSecret(secret), revokdauth.Config{Secret: secret}},
		{revokdtest.WithSigningKey(private), revokdtest.WithNoIssuer(), revokdauth.Config{PublicKey: public}},
	} {
		node := revokdtest.New(t, c.first, c.second)
		check, access, refresh := newChecker(t, node, c.app), node.Token("alice"), node.Token("alice")
		ctx, err := revokdauth.Check(t.Context(), node.Client, access)
		if err != nil {
			t.Fatal(err)
		}

		_, err = revokdauth.Logout(ctx, client.RefreshToken(refresh))
		if !errors.Is(err, client.ErrRefused) || !strings.Contains(err.Error(), "add the option client.Verified") ||
			strings.Contains(err.Error(), "that the node can verify") {
			t.Errorf("Logout with an unmarked refresh token = %v, want ErrRefused that advises client.Verified", err)
		}
		check(access, client.ErrRevoked)
		check(refresh, nil)

		mustWrite(t)(revokdauth.Logout(ctx, client.RefreshToken(refresh), client.Verified(refresh)))
		check(refresh, client.ErrRevoked)
	}
}

// Without a key, RevokeAll takes the tokens that are marked, and tells how to mark the others.
func TestNoIssuerRevokesAListOfMarkedTokens(t *testing.T) {
	t.Parallel()
	node := revokdtest.New(t, revokdtest.WithNoIssuer())
	check := newChecker(t, node, revokdauth.Config{Secret: node.Secret})
	items := []client.Item{{Token: node.Token("alice"), Verified: true}, {Token: node.Token("bob")}}

	got, err := node.RevokeAll(t.Context(), slices.Values(items), nil)
	if err != nil || len(got.Refusals) != 1 || !strings.Contains(got.Refusals[0].Error(), "set Item.Verified") {
		t.Errorf("RevokeAll = %+v, %v; want one refusal that advises Item.Verified", got, err)
	}
	check(items[0].Token, client.ErrRevoked)
	check(items[1].Token, nil)
}
