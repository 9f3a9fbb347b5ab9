package revocation

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestMatchIssuer(t *testing.T) {
	for _, c := range []struct {
		pattern, issuer string
		want            bool
	}{
		{"https://id.example", "https://id.example", true},
		{"https://id.example", "https://id.example/", false},
		{"https://login.example/*/v2.0", "https://login.example/a/v2.0", true},
		{"https://login.example/*/v2.0", "https://login.example/a/b/v2.0", false},
		{"https://login.example/*/v2.0", "https://login.example/a/v2.0/", false},
		{"https://*.shop.example/api/*", "https://eu.shop.example/api/login", true},
		{"https://*.shop.example/api/*", "https://shop.example/api/login", false},
		{"https://a*b*c.example", "https://aXbYbZc.example", true},
		{"https://a*b*c.example", "https://aXc.example", false},
		{"https://ab*ba.example", "https://aba.example", false},
		{"", "", true},
	} {
		if got := MatchIssuer(c.pattern, c.issuer); got != c.want {
			t.Errorf("%q fits %q: %v", c.issuer, c.pattern, got)
		}
	}
	if n := testing.AllocsPerRun(10, func() { MatchIssuer("https://login.example/*/v2.0", "https://login.example/a/v2.0") }); n > 0 {
		t.Errorf("%v allocations, in each check", n)
	}
	p := policy(t, Policy{Issuers: map[string]Settings{
		"https://x.example/*":     {SessionClaim: "short"},
		"https://x.example/a*":    {SessionClaim: "long"},
		"https://x.example/exact": {SessionClaim: "exact"},
	}})
	for issuer, want := range map[string]string{"https://x.example/b": "short", "https://x.example/ab": "long", "https://x.example/exact": "exact", "other": "sid"} {
		if got := p.Settings(issuer).SessionClaim; got != want {
			t.Errorf("%s: %s, want %s", issuer, got, want)
		}
	}
}

// An issuer that was taken off the list has left limits behind, and is none that a writer can mean.
func TestFormerIssuer(t *testing.T) {
	old := Policy{Issuers: map[string]Settings{"a": {MaxTokenLifetime: time.Hour}, "p*": {MaxTokenLifetime: time.Hour}, "b": {}}}
	next := Policy{Issuers: map[string]Settings{"b": {}}}
	for _, p := range []*Policy{&old, &next} {
		if err := p.Validate(); err != nil {
			t.Fatalf("Validate: %v", err)
		}
	}
	next.Succeed(&old, 1_780_000_000_000)
	if names := next.IssuerNames(); !slices.Equal(names, []string{"b"}) {
		t.Errorf("issuers %q", names)
	}
	for _, name := range []string{"a", "a/", "px"} {
		if _, known := next.KnownIssuer(name); known {
			t.Errorf("the former issuer %s is known", name)
		}
	}
	if len(next.Settings("a").Earlier) != 1 {
		t.Error("its older tokens may live as long as those of b")
	}
}

// A session that was revoked while sessions were said to end early is forgotten early, whatever is said later.
func TestRaisedSessionLifetime(t *testing.T) {
	const day = 24 * time.Hour
	old := Policy{Default: Settings{MaxTokenLifetime: 30 * day, MaxSessionLifetime: 7 * day}}
	next := Policy{Default: Settings{MaxTokenLifetime: 30 * day}}
	for _, p := range []*Policy{&old, &next} {
		if err := p.Validate(); err != nil {
			t.Fatalf("Validate: %v", err)
		}
	}
	next.Succeed(&old, t0)
	table := newTable(t, old)
	before := fmt.Sprintf(`"iat":%d,"exp":%d`, t0/1000-3600, t0/1000+20*24*3600)
	carryOut(t, table, Request{Match: match(t, "sid=s")}, t0-second)
	table.SetPolicy(&next)
	for _, c := range []struct {
		after   time.Duration
		payload string
		want    Status
	}{
		{6 * day, `"sid":"s",` + before, Revoked},
		{8 * day, `"sid":"s",` + before, Unknown},
		{8 * day, `"sub":"x",` + before, Active},
		{8 * day, fmt.Sprintf(`"sid":"t","iat":%d,"exp":%d`, t0/1000+3600, t0/1000+20*24*3600), Active},
	} {
		v := table.Check(claims(t, "{"+c.payload+"}"), t0+c.after.Milliseconds())
		if v.Status != c.want {
			t.Errorf("%s after %s: %s (%s), want %s", c.payload, c.after, v.Status, v.Cause, c.want)
		}
	}
}
