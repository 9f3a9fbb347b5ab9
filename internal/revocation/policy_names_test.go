package revocation

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Each name of an issuer leads to all its other names, through user pools, the well-known names of providers, or both.
// Different pool labels keep names apart.
func TestOtherNamesFindsEveryNameOfAnIssuer(t *testing.T) {
	const v1, v2 = "https://sts.windows.net/", "https://login.microsoftonline.com/"
	p := Policy{Issuers: map[string]Settings{
		// Entra's two versions are well-known aliases, for any tenant.
		v1 + "*/":     {},
		v2 + "*/v2.0": {},
		// A pool gives the tenant "own" a third name.
		v2 + "own/v2.0": {UserPool: "own"},
		"own":           {UserPool: "own"},
		// Different pools separate the aliases of the tenant "split".
		v1 + "split/":     {UserPool: "one"},
		v2 + "split/v2.0": {UserPool: "two"},
		// Google's alias, accounts.google.com, is not listed.
		"https://accounts.google.com": {},
		// Two patterns form a pool, but staff.example is in another one.
		"*.example":     {UserPool: "shop"},
		"*.eu.example":  {UserPool: "shop"},
		"staff.example": {UserPool: "staff"},
		// Tokens without iss can be in a pool too.
		"":    {UserPool: "app"},
		"app": {UserPool: "app"},
	}}
	if err := p.Validate(); err != nil {
		t.Fatalf("Validate: %v", err)
	}

	// Each row has all names of one issuer.
	for _, names := range [][]string{
		{v1 + "t/", v2 + "t/v2.0"},
		{v1 + "own/", v2 + "own/v2.0", "own"},
		{v1 + "split/"},
		{"https://accounts.google.com"},
		{"t.example", "t.eu.example"},
		{"staff.example"},
		{"staff.eu.example"},
		{"", "app"},
		{"unknown"},
	} {
		slices.Sort(names)
		for _, name := range names {
			if got := slices.Sorted(slices.Values(append(p.OtherNames(name), name))); !slices.Equal(got, names) {
				t.Errorf("OtherNames(%q) and the name itself = %q, want %q", name, got, names)
			}
		}
	}
}

// Validate refuses a user pool that is too large, or whose names cannot be paired.
func TestValidateRefusesInvalidUserPools(t *testing.T) {
	pool := Settings{UserPool: "shop"}
	large := map[string]Settings{}
	for i := range maxUserPoolNames + 1 {
		large[strconv.Itoa(i)] = pool
	}

	for name, issuers := range map[string]map[string]Settings{
		"one name too many":           large,
		"an exact name and a pattern": {"a": pool, "b/*": pool},
		"more than one *":             {"a/*/*": pool, "b/*/*": pool},
		"different actor claims":      {"a": pool, "b": {UserPool: "shop", ActorClaim: "agents"}},
	} {
		p := Policy{Issuers: issuers}
		if err := p.Validate(); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), "user_pool") {
			t.Errorf("Validate(a pool with %s) = %v, want ErrInvalid for user_pool", name, err)
		}
	}
}
