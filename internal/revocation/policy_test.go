package revocation

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// A * in an issuer pattern matches any text within one path segment, and never a slash.
func TestIssuerPatternsMatchWithinPathSegments(t *testing.T) {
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
			t.Errorf("MatchIssuer(%q, %q) = %v, want %v", c.pattern, c.issuer, got, c.want)
		}
	}
}

// Matching an issuer pattern allocates nothing, because checks do it.
func TestMatchIssuerAllocatesNothing(t *testing.T) {
	allocs := testing.AllocsPerRun(10, func() {
		MatchIssuer("https://login.example/*/v2.0", "https://login.example/a/v2.0")
	})
	if allocs > 0 {
		t.Errorf("MatchIssuer allocates %v times, want 0", allocs)
	}
}

// An issuer gets the settings of its exact name, or else of the longest pattern that it fits, or else the defaults.
func TestSettingsComeFromTheMostSpecificIssuer(t *testing.T) {
	p := validPolicy(t, Policy{Issuers: map[string]Settings{
		"https://x.example/*":     {SessionClaim: "short"},
		"https://x.example/a*":    {SessionClaim: "long"},
		"https://x.example/exact": {SessionClaim: "exact"},
	}})

	for issuer, want := range map[string]string{
		"https://x.example/b":     "short",
		"https://x.example/ab":    "long",
		"https://x.example/exact": "exact",
		"other":                   "sid", // the default
	} {
		if got := p.Settings(issuer).SessionClaim; got != want {
			t.Errorf("Settings(%q).SessionClaim = %q, want %q", issuer, got, want)
		}
	}
}

// policyAfterRemovingIssuers returns a policy that lists only the issuer b. It has replaced one that also listed the
// issuer a and the pattern p*, both with a lifetime of one hour, which is below the default.
func policyAfterRemovingIssuers(t *testing.T) *Policy {
	t.Helper()
	old := validPolicy(t, Policy{Issuers: map[string]Settings{
		"a":  {MaxTokenLifetime: time.Hour},
		"p*": {MaxTokenLifetime: time.Hour},
		"b":  {},
	}})
	next := validPolicy(t, Policy{Issuers: map[string]Settings{"b": {}}})
	next.Succeed(old, 1_780_000_000_000) // the time of the change does not matter
	return next
}

// An issuer that is removed from the policy is no longer listed or known to writers.
func TestRemovedIssuerIsUnknown(t *testing.T) {
	next := policyAfterRemovingIssuers(t) // removes a and p*, and keeps b
	if names := next.IssuerNames(); !slices.Equal(names, []string{"b"}) {
		t.Errorf("IssuerNames() = %q, want only b", names)
	}
	// Neither a, with or without a trailing slash, nor an issuer that fitted p* is known any more.
	for _, name := range []string{"a", "a/", "px"} {
		if _, known := next.KnownIssuer(name); known {
			t.Errorf("KnownIssuer(%q) = true, want false for a removed issuer", name)
		}
	}
}

// The policy remembers the short lifetime of a removed issuer as a limit for its older tokens, because its
// revocations were only kept that long.
func TestRemovedIssuerKeepsItsLifetimeLimit(t *testing.T) {
	next := policyAfterRemovingIssuers(t) // removes a, whose lifetime was one hour
	if len(next.Settings("a").Earlier) != 1 {
		t.Errorf("Settings(a).Earlier = %+v, want one limit", next.Settings("a").Earlier)
	}
}

// A session that was revoked under a lifetime of 7 days is evicted after 7 days, even if the lifetime is raised to 30.
// Its tokens must then be Unknown, while tokens without a session and tokens from after the raise stay Active.
func TestRaisedSessionLifetimeDoesNotReviveRevokedSessions(t *testing.T) {
	const day = 24 * time.Hour
	old := Policy{Default: Settings{MaxTokenLifetime: 30 * day, MaxSessionLifetime: 7 * day}}
	next := Policy{Default: Settings{MaxTokenLifetime: 30 * day}} // sessions get the default, 30 days
	for _, p := range []*Policy{&old, &next} {
		if err := p.Validate(); err != nil {
			t.Fatalf("Validate: %v", err)
		}
	}
	next.Succeed(&old, t0)

	// Revoke the session s under the old policy, and then raise the lifetime. The old tokens were issued an hour before
	// that, and live for 20 days.
	table := newTable(t, old)
	oldTimes := fmt.Sprintf(`"iat":%d,"exp":%d`, t0/1000-3600, t0/1000+20*24*3600)
	applyRequest(t, table, Request{Match: match(t, "sid=s")}, t0-second)
	table.SetPolicy(&next)

	for _, c := range []struct {
		after   time.Duration // the time of the check, since the raise
		payload string
		want    Status
	}{
		{6 * day, `"sid":"s",` + oldTimes, Revoked}, // the record is still there
		{8 * day, `"sid":"s",` + oldTimes, Unknown}, // the record is evicted
		{8 * day, `"sub":"x",` + oldTimes, Active},  // no session
		// Issued an hour after the raise.
		{8 * day, fmt.Sprintf(`"sid":"t","iat":%d,"exp":%d`, t0/1000+3600, t0/1000+20*24*3600), Active},
	} {
		v := table.Check(claims(t, "{"+c.payload+"}"), t0+c.after.Milliseconds())
		if v.Status != c.want {
			t.Errorf("Check(%s) after %s = %s (%s), want %s", c.payload, c.after, v.Status, v.Cause, c.want)
		}
	}
}
