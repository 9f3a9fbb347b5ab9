package revocation

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// reportNow is the time of these tests in Unix milliseconds.
const reportNow = 1_800_000_000_000

// reportPolicy returns p after validating it.
func reportPolicy(t *testing.T, p Policy) *Policy {
	t.Helper()
	if err := p.Validate(); err != nil {
		t.Fatalf("Validate: %v", err)
	}
	return &p
}

// claimsf parses the claims of a payload that is formatted as by fmt.Sprintf.
func claimsf(t *testing.T, format string, a ...any) *Claims {
	t.Helper()
	c, err := ParseClaims(fmt.Appendf(nil, format, a...))
	if err != nil {
		t.Fatalf("ParseClaims: %v", err)
	}
	return c
}

// allWarnings returns, as one string, all that s says about writes for the user 7.
func allWarnings(s *TokenStats, p *Policy) string {
	place, _ := p.Find(Who{User: String("7")})
	m := place.Match
	lacking := s.Lacking(p, place)
	unmatched, _ := s.Unmatched(p, m)
	several, _ := s.Several(p, &Request{Match: m})
	misprinted := s.Misprinted(p, m)
	return fmt.Sprint(lacking, misprinted, unmatched, several, s.cutoffOutlook(p, m, reportNow),
		s.belowOutlook(p, m, "ver"))
}

// forEachReplica runs f as a subtest for replicas that have seen various kinds of tokens under the policy p. Every
// string value in those tokens contains the word canary.
func forEachReplica(t *testing.T, f func(t *testing.T, replica *TokenStats, p *Policy)) {
	for name, c := range map[string]struct {
		settings Settings
		tokens   []string // the claims of each token that the replica sees
	}{
		"an ordinary token":          {tokens: []string{`"sub":"canary","iat":1`}},
		"no sub":                     {tokens: []string{`"ID":"canary","iat":1`}},
		"a rounded user id":          {tokens: []string{`"sub":1e30,"iat":1`}},
		"rounded and exact user ids": {tokens: []string{`"sub":1e30,"iat":1`, `"sub":5,"iat":1`}},
		"two claims for the user, and a version that only some tokens have": {
			tokens: []string{`"sub":"a@canary.example","userId":4,"ver":2`, `"sub":"b@canary.example"`},
		},
		"an actor, and a version that is not a number": {
			tokens: []string{`"sub":1,"ver":"canary","rev":3,"act":{"sub":"canary"}`},
		},
		"a configured user claim that the token lacks": {
			settings: Settings{UserClaim: "ID"}, tokens: []string{`"sub":"canary","iat":1`},
		},
		"a configured lifetime for a token without iat": {
			settings: Settings{LifetimeWithoutIAT: 10 * time.Hour}, tokens: []string{`"sub":1`},
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := reportPolicy(t, Policy{Together: true, Default: c.settings})
			replica := NewTokenStats()
			for i := range 20 { // each token is seen repeatedly, with a later exp each time
				for _, token := range c.tokens {
					replica.Add(p, claimsf(t, `{"iss":"canary",%s,"exp":%d}`, token, reportNow/1000+60+i), 0, reportNow)
				}
			}
			f(t, replica, p)
		})
	}
}

// A node that gets a replica's report gives the same warnings as the replica that saw the tokens, also after reports
// have gone back and forth.
func TestReportGivesANodeTheWarningsOfTheReplica(t *testing.T) {
	t.Parallel()
	forEachReplica(t, func(t *testing.T, replica *TokenStats, p *Policy) {
		node := NewTokenStats()
		for round := range 2 {
			before := [2]uint64{node.Version(), replica.Version()}
			node.Merge(p, replica.Report(), reportNow)
			replica.Merge(p, node.Report(), reportNow)
			got, want := allWarnings(node, p), allWarnings(replica, p)
			if got != want {
				t.Errorf("round %d: the node's warnings differ from the replica's:\n got %s\nwant %s", round, got, want)
			}
			// Otherwise reports would never arrive, or never end.
			news := [2]bool{node.Version() != before[0], replica.Version() != before[1]}
			if want := [2]bool{round == 0, false}; news != want {
				t.Errorf("round %d: the Version of node and replica has changed: %v, want %v", round, news, want)
			}
		}
	})
}

// A report contains no value of a claim: the tokens have the word canary in their values, and the report must not.
func TestReportContainsNoClaimValues(t *testing.T) {
	t.Parallel()
	forEachReplica(t, func(t *testing.T, replica *TokenStats, p *Policy) {
		// Exchange reports with a node first, so that what comes back is covered too. In the second exchange, both
		// merge into what they have kept from the first.
		node := NewTokenStats()
		for range 2 {
			node.Merge(p, replica.Report(), reportNow)
			replica.Merge(p, node.Report(), reportNow)
		}

		if report := string(replica.Report()); strings.Contains(report, "canary") {
			t.Errorf("Report() = %s, want it without the claim value canary", report)
		}
	})
}

// Reports come from untrusted senders, so Merge takes only what is plausible and within its limits. The subtests look
// at one TokenStats after a flood of bad reports.
func TestMergeDistrustsReports(t *testing.T) {
	t.Parallel()
	p := reportPolicy(t, Policy{Issuers: map[string]Settings{"a": {}, "t*": {}}})
	s := NewTokenStats()

	// Each report invents new claim names and issuers. It also has a name that is a newline and one that is too long,
	// an absurd lifetime, and actors of actors. The last report is not JSON. Only the issuer a has a valid entry:
	// t0, t1 and so on fit the pattern t*, but a report must use the pattern itself, and that entry is null.
	for i := range 200 {
		one := fmt.Sprintf(
			`{"Names":["n%[1]d","\n",%[2]q],"Others":["o%[1]d"],"Forms":{"f%[1]d":1,"sub":255},`+
				`"Whole":["v%[1]d"],"Roles":[{"Used":["u%[1]d"],"Beside":["b%[1]d"]}],`+
				`"Undated":9000000000000000000,`+
				`"Actors":{"Others":["a%[1]d"],"Actors":{}}}`, i, strings.Repeat("x", 200))
		s.Merge(p, fmt.Appendf(nil, `{"a":%s,"t%d":{},"other":{},"t*":null}`, one, i), reportNow)
	}
	s.Merge(p, []byte(`[`), reportNow)

	// The other issuers are ignored.
	a := s.issuers["a"]
	if len(s.issuers) != 1 {
		t.Fatalf("TokenStats has %d issuers, want only a: %s", len(s.issuers), s.Report())
	}

	t.Run("lists of claim names stop at their limit", func(t *testing.T) {
		if len(a.otherNames) != maxStatsNames {
			t.Errorf("TokenStats has %d other claims, want %d", len(a.otherNames), maxStatsNames)
		}
		if len(a.integerClaims) > 2*maxStatsNames {
			t.Errorf("TokenStats has %d integer claims, want at most %d", len(a.integerClaims), 2*maxStatsNames)
		}
	})
	t.Run("names with a newline are ignored", func(t *testing.T) {
		if strings.Contains(strings.Join(a.otherNames, ""), "\n") {
			t.Errorf("the other claims = %q, want none with a newline", a.otherNames)
		}
	})
	t.Run("invented claims get no format and no role", func(t *testing.T) {
		if len(a.Forms) != 1 {
			t.Errorf("Forms = %v, want only sub", a.Forms)
		}
		if len(a.Roles[0].Used)+len(a.Roles[0].Beside) > 0 {
			t.Errorf("the claims for the user = %+v, want none", a.Roles[0])
		}
	})
	t.Run("an absurd lifetime is capped", func(t *testing.T) {
		if a.Undated > MaxCeiling {
			t.Errorf("Undated = %s, want at most %s", a.Undated, MaxCeiling)
		}
	})
}

// offerCommonThenRare offers s a thousand tokens of one kind, and then one of another kind.
func offerCommonThenRare(s *Sampler, common, rare *Claims) {
	for range 1000 {
		s.Offer(common)
	}
	s.Offer(rare)
}

// Offer allocates nothing, whether it keeps a token or skips it, because checks call it.
func TestSamplerOfferAllocatesNothing(t *testing.T) {
	s := new(Sampler)
	common := claimsf(t, `{"scope":"x","act":{"client_id":"y"}}`) // its actor must be copied too
	rare := claimsf(t, `{"tid":1,"a":2}`)

	allocs := testing.AllocsPerRun(100, func() {
		// Empty the sampler by hand, because Drain would allocate.
		s.numTokens, s.numOthers = 0, 0
		s.kinds.Reset()
		offerCommonThenRare(s, common, rare)
	})
	if allocs != 0 {
		t.Errorf("Offer allocates %v times, want 0", allocs)
	}
}

// A Sampler keeps one token of each kind, so a rare kind is not crowded out by a common one.
func TestSamplerCatchesARareKindOfToken(t *testing.T) {
	s, stats := new(Sampler), NewTokenStats()
	common := claimsf(t, `{"scope":"x","act":{"client_id":"y"}}`)
	rare := claimsf(t, `{"tid":1,"a":2}`) // tid stands in for tenant_id, so TokenStats finds it under that name too
	offerCommonThenRare(s, common, rare)
	s.Drain(stats, reportPolicy(t, Policy{Together: true}), newTable(t, Policy{}).UseOf, reportNow)

	got := stats.issuers[""] // with Together, all tokens count for the issuer ""
	for _, name := range []string{"scope", "client_id", "tenant_id", "a"} {
		if !got.mayHaveClaim(name) {
			t.Errorf("the claim %q is unknown after Drain, want it seen: %s", name, stats.Report())
		}
	}
}

// A Sampler keeps a copy of a token, so the caller may reuse its Claims before the next Drain.
func TestSamplerKeepsACopyOfTheClaims(t *testing.T) {
	s, stats := new(Sampler), NewTokenStats()
	c := claimsf(t, `{"tid":1,"a":2}`)
	s.Offer(c)
	// A sorts before a, so it could displace a if the sampler shared the caller's list of claims.
	if err := c.Set("A", Int(1)); err != nil {
		t.Fatalf("Set: %v", err)
	}
	s.Drain(stats, reportPolicy(t, Policy{Together: true}), newTable(t, Policy{}).UseOf, reportNow)

	got := stats.issuers[""] // with Together, all tokens count for the issuer ""
	if !got.mayHaveClaim("a") {
		t.Errorf("the claim a is unknown after Drain, want it seen: %s", stats.Report())
	}
	if got.mayHaveClaim("A") {
		t.Error("the claim A is seen after Drain, want it unknown because it was set after Offer")
	}
}

// An integer id that a program has printed as a float is recovered if no digit can have been lost. Other text, such as
// a hexadecimal id or an IP address, is not taken for a float.
func TestIDsPrintedAsFloatsAreRecoveredOnlyIfExact(t *testing.T) {
	t.Parallel()
	const (
		lost  = -1 // a float that may have lost digits
		other = -2 // not a printed float
	)
	for text, want := range map[string]int64{
		// All digits are there, as Go, Java and C print them, even with the wrong verb.
		"1.2345678e+07": 12345678, "1.234567e+06": 1234567, "1.2345678e+08": 123456780, "1.2345678E7": 12345678,
		"1.0E7": 10000000, "42.000000": 42, "%!s(float64=1e+06)": 1000000, "%!s(int=5)": 5, "%!d(float64=5)": 5,
		"9.007199254740991e+15": 1<<53 - 1,

		// At least 2^53, or too few digits to be sure, or not a whole number.
		"9.007199254740992e+15": lost, "1e+21": lost, "1.23457e+07": lost, "1.234568e+07": lost, "1e+06": lost,
		"1.2345678901234568E18": lost, "1e+999": lost, "1.25e+01": lost,

		// Not the way in which a program prints an integer id as a float.
		"": other, "42": other, "1e5": other, "12e345": other, "1.5": other,
		"10.0.0.1": other, "1+1": other, "%": other,
	} {
		n, exact, printed := parsePrintedNumber(text)
		if !printed {
			n = other
		} else if !exact {
			n = lost
		}
		if n != want {
			t.Errorf("parsePrintedNumber(%q) = %d, want %d (%d: lost digits, %d: no float)", text, n, want, lost, other)
		}
	}
}

// userIDsInSub maps the JSON of a sub that is an object or a float to the user id that checks read from it. The zero
// Value means that they find none.
var userIDsInSub = map[string]Value{
	`5.0`:                              Int(5),
	`{"id":5,"email":"a@b.example"}`:   Int(5),
	`{"email":"a@b.example","id":"u"}`: String("u"),
	`{"no":5}`:                         {},                 // no member is known to hold an id
	`1.344e30`:                         String("1.344e30"), // too large for an integer
}

// If sub is an object or a float, a logout by token uses the id that checks would read from it, and fails if there is
// none.
func TestLogoutFindsTheUserInAnObjectOrFloatSub(t *testing.T) {
	t.Parallel()
	p := reportPolicy(t, Policy{Together: true})
	for sub, want := range userIDsInSub {
		m, err := p.User(claimsf(t, `{"sub":%s}`, sub))
		if got, _ := m.Get("sub"); got != want || (err == nil) != want.isID() {
			t.Errorf("User(sub %s) = %v, %v, want %v", sub, got, err, want)
		}
	}
}

// After a node has seen a token whose sub is an object or a float, Lacking says that a logout by id matches no token
// only if checks can read no id at all from that sub.
func TestLackingReportsOnlyASubWithoutAReadableID(t *testing.T) {
	t.Parallel()
	p := reportPolicy(t, Policy{Together: true})
	for sub, id := range userIDsInSub {
		stats := NewTokenStats()
		stats.Add(p, claimsf(t, `{"sub":%s}`, sub), 0, reportNow)
		place, _ := p.Find(Who{User: String("5")}) // need not be this token's user, because TokenStats keeps no values
		if lacking := stats.Lacking(p, place).Void(); lacking == id.isID() {
			t.Errorf("sub %s: Lacking = %v, want %v", sub, lacking, !id.isID())
		}
	}
}
