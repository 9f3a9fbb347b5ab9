package admission

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/revocation"
)

// limitedTo returns a remote caller with these grants.
func limitedTo(t testing.TB, grants ...string) *Caller {
	t.Helper()
	by := &Caller{Name: "w", Remote: true}
	for _, g := range grants {
		by.Grants = append(by.Grants, match(t, g))
	}
	return by
}

// claimsOf returns the claims of a token with the given payload.
func claimsOf(t testing.TB, payload string) *revocation.Claims {
	t.Helper()
	c, err := revocation.ParseClaims([]byte(payload))
	if err != nil {
		t.Fatalf("ParseClaims(%s): %v", payload, err)
	}
	return c
}

// withTenant returns m with a tenant_id of any type.
func withTenant(t testing.TB, m revocation.Match, tenant revocation.Value) revocation.Match {
	t.Helper()
	m, err := m.With("tenant_id", tenant)
	if err != nil {
		t.Fatalf("With(tenant_id): %v", err)
	}
	return m
}

func isSame(a, b revocation.Match) bool { return a.Contains(b) && b.Contains(a) }

// textOf formats a match with its values, which the match itself hides.
func textOf(m revocation.Match) string {
	var claims []string
	for _, name := range m.Names() {
		v, _ := m.Get(name)
		claims = append(claims, fmt.Sprintf("%s=%s (%v)", name, Text(v), v.Kind()))
	}
	return "{" + strings.Join(claims, ", ") + "}"
}

// Narrow adds a grant only if the token has every one of its claims. Any other grant would get the write admitted
// although it misses the token.
func TestNarrowNeedsEveryClaimOfTheGrant(t *testing.T) {
	by := limitedTo(t, "azp=shop,iss=i,tenant_id=acme")
	for payload, want := range map[string]string{
		`{"azp":"shop","iss":"i","tenant_id":"acme"}`:  "azp=shop,iss=i,jti=x,tenant_id=acme",
		`{"azp":"other","iss":"i","tenant_id":"acme"}`: "jti=x",
		`{"azp":"shop","iss":"j","tenant_id":"acme"}`:  "jti=x",
		`{"azp":"shop","iss":"i","tenant_id":"other"}`: "jti=x",
		`{"iss":"i","tenant_id":"acme"}`:               "jti=x",
	} {
		got, err := by.Narrow(match(t, "jti=x"), claimsOf(t, payload).Find)
		if err != nil || !isSame(got, match(t, want)) {
			t.Errorf("Narrow(jti=x) for the token %s = %s, %v; want %s", payload, textOf(got), err, want)
		}
	}
}

// Narrow adds the first grant that fits the token, and nothing of the others.
func TestNarrowTakesTheFirstGrantThatFits(t *testing.T) {
	by := limitedTo(t, "org=other", "tenant_id=acme", "azp=shop")
	token := claimsOf(t, `{"org":"o","tenant_id":"acme","azp":"shop"}`)

	const want = "jti=x,tenant_id=acme"
	if got, err := by.Narrow(match(t, "jti=x"), token.Find); err != nil || !isSame(got, match(t, want)) {
		t.Errorf("Narrow(jti=x) = %s, %v; want %s", textOf(got), err, want)
	}
}

func TestNarrowFailsWithoutRoomForTheGrant(t *testing.T) {
	full := match(t, "a=x,b=x,c=x,d=x")
	if got, err := limitedTo(t, "org=o").Narrow(full, claimsOf(t, `{"org":"o"}`).Find); err == nil {
		t.Errorf("Narrow(a match of MaxMatchClaims claims) = %s, want an error", textOf(got))
	}
}

// A number and its text are the same value, except in the claims that checks compare exactly.
func TestAlike(t *testing.T) {
	number, text := revocation.Int(7), revocation.String("7")
	for _, c := range []struct {
		claim string
		a, b  revocation.Value
		want  bool
	}{
		{"tenant_id", number, text, true},
		{"tenant_id", text, number, true},
		{"tenant_id", number, revocation.Int(8), false},
		{"tenant_id", number, revocation.String("07"), false},
		{"tenant_id", text, revocation.String("8"), false},
		{"tenant_id", revocation.Bool(true), revocation.String("true"), false},
		{"iss", number, text, false},
		{"jti", number, text, false},
		{"jti", number, number, true},
	} {
		if got := Alike(c.claim, c.a, c.b); got != c.want {
			t.Errorf("Alike(%s, the %v %s, the %v %s) = %t, want %t",
				c.claim, c.a.Kind(), Text(c.a), c.b.Kind(), Text(c.b), got, c.want)
		}
	}
}

// Respell gives a value the type that it has in a grant. It moves no other match into the grant.
func TestRespellChangesOnlyTypes(t *testing.T) {
	user := match(t, "iss=i,sub=a")
	by := &Caller{Grants: []revocation.Match{withTenant(t, match(t, "iss=i"), revocation.Int(7))}}
	granted, other := withTenant(t, user, revocation.Int(7)), withTenant(t, user, revocation.String("8"))
	otherIssuer := withTenant(t, match(t, "iss=j,sub=a"), revocation.String("7"))

	for _, c := range []struct{ m, want revocation.Match }{
		{withTenant(t, user, revocation.String("7")), granted},
		{granted, granted},
		{other, other},
		{otherIssuer, otherIssuer},
		{user, user},
	} {
		if got := by.Respell(c.m); !isSame(got, c.want) {
			t.Errorf("Respell(%s) = %s, want %s", textOf(c.m), textOf(got), textOf(c.want))
		}
	}
}

// A caller sees a block if it may block or unblock, and the block is within its grants.
func TestSeesOnlyOwnBlocks(t *testing.T) {
	for _, c := range []struct {
		actions Actions
		tenant  revocation.Value
		want    bool
	}{
		{0, revocation.Int(7), true},
		{Block, revocation.Int(7), true},
		{Unblock, revocation.String("7"), true},
		{Logout | Wide, revocation.Int(7), false},
		{0, revocation.Int(8), false},
		{Block, revocation.Int(8), false},
	} {
		grant := withTenant(t, match(t, "iss=i"), revocation.Int(7))
		by := &Caller{Actions: c.actions, Grants: []revocation.Match{grant}}
		block := withTenant(t, match(t, "iss=i,sub=a"), c.tenant)
		if got := by.Sees(block); got != c.want {
			t.Errorf("Sees(%s) for tenant 7 with the actions %q = %t, want %t", textOf(block), &c.actions, got, c.want)
		}
	}
}

// The refusal of a match lists the caller's grants, but not so many that a client would cut the message off.
func TestGrantErrorListsTheGrants(t *testing.T) {
	g := testGate(t, Config{})
	const eight = "org=a or org=b or org=c or org=d or org=e or org=f or org=g or org=h"

	for grants, want := range map[string]string{
		"iss=i,org=a":                "iss=i,org=a",
		eight:                        eight,
		eight + " or org=i or org=j": eight + " or 2 more",
	} {
		by := limitedTo(t, strings.Split(grants, " or ")...)
		err := enter(t, g, by, revocation.Request{Match: match(t, "sub=a")}, "")
		want = "the credential is limited to " + want
		if !errors.Is(err, ErrGrant) || limitOf(err) != want {
			t.Errorf("Enter(outside the grants) = %v, want ErrGrant with %q", err, want)
		}
	}
}

func TestTextHasNoQuotes(t *testing.T) {
	for want, v := range map[string]revocation.Value{
		"acme": revocation.String("acme"), "-7": revocation.Int(-7),
		"true": revocation.Bool(true), "false": revocation.Bool(false),
	} {
		if got := Text(v); got != want {
			t.Errorf("Text(a %v) = %q, want %q", v.Kind(), got, want)
		}
	}
}
