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
func allWarnings(s *Seen, p *Policy) string {
	place, _ := p.Find(Who{User: String("7")})
	m := place.Match
	lacking, _ := s.Lacking(p, place)
	unmatched, _ := s.Unmatched(p, m)
	several, _ := s.Several(p, m)
	misprinted, _ := s.Misprinted(p, m)
	return fmt.Sprint(lacking, misprinted, unmatched, several, s.cutoffOutlook(p, m, reportNow),
		s.belowOutlook(p, m, "ver"))
}

// A node that gets a replica's report gives the same warnings as the replica that saw the tokens, however often reports
// go back and forth. The report contains no value of a claim: the tokens have the word canary in their values, and the
// report must not.
func TestReportGivesTheSameFindingsWithoutClaimValues(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		settings Settings
		tokens   []string // the claims of each token that the replica sees
	}{
		{tokens: []string{`"sub":"canary","iat":1`}},                // an ordinary token
		{tokens: []string{`"ID":"canary","iat":1`}},                 // no sub
		{tokens: []string{`"sub":1e30,"iat":1`}},                    // a rounded user id
		{tokens: []string{`"sub":1e30,"iat":1`, `"sub":5,"iat":1`}}, // rounded and exact user ids
		// Two claims for the user, and a version that only some tokens have.
		{tokens: []string{`"sub":"a@canary.example","userId":4,"ver":2`, `"sub":"b@canary.example"`}},
		// An actor, and a version that is not a number.
		{tokens: []string{`"sub":1,"ver":"canary","rev":3,"act":{"sub":"canary"}`}},
		// A configured user claim that the token lacks, and a configured lifetime for a token without iat.
		{Settings{UserClaim: "ID"}, []string{`"sub":"canary","iat":1`}},
		{Settings{LifetimeWithoutIAT: 10 * time.Hour}, []string{`"sub":1`}},
	} {
		p := reportPolicy(t, Policy{Together: true, Default: c.settings})
		replica, node := NewSeen(), NewSeen()
		for i := range 20 {
			for _, token := range c.tokens {
				replica.Add(p, claimsf(t, `{"iss":"canary",%s,"exp":%d}`, token, reportNow/1000+60+i), reportNow)
			}
		}

		for range 2 {
			node.Merge(p, replica.Report(), reportNow)
			replica.Merge(p, node.Report(), reportNow)
			got, want := allWarnings(node, p), allWarnings(replica, p)
			if got != want {
				t.Errorf("%s: the node's findings differ from the replica's:\n got %s\nwant %s", c.tokens, got, want)
			}
			if node.Version() != replica.Version() {
				t.Errorf("%s: the node's Version() = %d, want %d", c.tokens, node.Version(), replica.Version())
			}
		}

		if report := string(replica.Report()); strings.Contains(report, "canary") {
			t.Errorf("Report() = %s, want it without the claim value canary", report)
		}
	}
}

// Reports come from untrusted senders. Merge keeps every list within its limit, and ignores unknown issuers, unknown or
// unprintable names, and malformed JSON.
func TestMergeBoundsAndFiltersUntrustedReports(t *testing.T) {
	t.Parallel()
	p := reportPolicy(t, Policy{Issuers: map[string]Settings{"a": {}, "t*": {}}})
	s := NewSeen()

	// Each report invents new claim names and issuers. It also has a name that is a newline and one that is too long,
	// an absurd lifetime, and actors of actors. The last report is not JSON.
	for i := range 200 {
		one := fmt.Sprintf(
			`{"Names":["n%[1]d","\n",%[2]q],"Others":["o%[1]d"],"Forms":{"f%[1]d":1,"sub":255},`+
				`"Whole":["v%[1]d"],"Roles":[{"Used":["u%[1]d"],"Beside":["b%[1]d"]}],`+
				`"Undated":9000000000000000000,`+
				`"Actors":{"Others":["a%[1]d"],"Actors":{}}}`, i, strings.Repeat("x", 200))
		s.Merge(p, fmt.Appendf(nil, `{"a":%s,"t%d":{},"other":{},"t*":null}`, one, i), reportNow)
	}
	s.Merge(p, []byte(`[`), reportNow)

	a := s.issuers["a"]
	if len(s.issuers) != 1 {
		t.Fatalf("Seen has %d issuers, want only a: %s", len(s.issuers), s.Report())
	}
	if len(a.others) != maxSeenNames {
		t.Errorf("Seen has %d other claims, want %d", len(a.others), maxSeenNames)
	}
	if len(a.integerClaims) > 2*maxSeenNames {
		t.Errorf("Seen has %d integer claims, want at most %d", len(a.integerClaims), 2*maxSeenNames)
	}
	if len(a.Forms) != 1 {
		t.Errorf("Forms = %v, want only sub", a.Forms)
	}
	if len(a.Roles[0].Used)+len(a.Roles[0].Beside) > 0 {
		t.Errorf("the claims for the user = %+v, want none", a.Roles[0])
	}
	if a.Undated > MaxCeiling {
		t.Errorf("Undated = %s, want at most %s", a.Undated, MaxCeiling)
	}
	if a.Actors.Actors != nil {
		t.Errorf("the actors have the actors %+v, want nil", a.Actors.Actors)
	}
	if len(a.Actors.others) != maxSeenNames {
		t.Errorf("the actors have %d other claims, want %d", len(a.Actors.others), maxSeenNames)
	}
	if strings.Contains(strings.Join(a.others, ""), "\n") {
		t.Errorf("the other claims = %q, want none with a newline", a.others)
	}
}

// A Sampler catches a rare kind of token among many of another kind, without allocating. It keeps a copy, so the caller
// may reuse its claims.
func TestSamplerCopiesRareTokensWithoutAllocating(t *testing.T) {
	p := reportPolicy(t, Policy{Together: true})
	seen := NewSeen()
	s := new(Sampler)
	machine := claimsf(t, `{"scope":"x","act":{"client_id":"y"}}`)
	user := claimsf(t, `{"tid":1,"a":2}`)

	allocs := testing.AllocsPerRun(100, func() {
		// Empty the sampler by hand, because Drain would allocate.
		s.numTokens, s.numOthers = 0, 0
		s.kinds.Reset()
		for range 1000 {
			s.Offer(machine)
		}
		s.Offer(user) // one among many
	})
	if allocs != 0 {
		t.Errorf("Offer allocates %v times, want 0", allocs)
	}

	if err := user.Set("A", Int(1)); err != nil { // the caller reuses its claims
		t.Fatalf("Set: %v", err)
	}
	s.Drain(seen, p, reportNow)
	got := seen.issuers[""]
	for _, name := range []string{"scope", "tenant_id", "a"} {
		if !got.has(name) {
			t.Errorf("has(%q) after Drain = false, want true: %s", name, seen.Report())
		}
	}
	if got.has("A") {
		t.Error("has(A) after Drain = true, want false for a claim that was set after Offer")
	}
	if got.Actors == nil {
		t.Error("Actors after Drain = nil, want the actor of the first token")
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

// If sub is an object or a float, a logout by token uses the id that checks would read from it. If there is no such id,
// that logout fails, and a logout by id is told that it matches no token.
func TestLogoutFindsTheUserInAnObjectOrFloatSub(t *testing.T) {
	t.Parallel()
	p := reportPolicy(t, Policy{Together: true})
	for sub, want := range map[string]Value{
		`5.0`:                              Int(5),
		`{"id":5,"email":"a@b.example"}`:   Int(5),
		`{"email":"a@b.example","id":"u"}`: String("u"),
		`{"no":5}`:                         {},                 // no member is known to hold an id
		`1.344e30`:                         String("1.344e30"), // too large for an integer
	} {
		c := claimsf(t, `{"sub":%s}`, sub)
		// A logout by token.
		m, err := p.User(c)
		if got, _ := m.Get("sub"); got != want || (err == nil) != want.isID() {
			t.Errorf("User(sub %s) = %v, %v, want %v", sub, got, err, want)
		}

		// A logout by id, after the node has seen the token.
		seen := NewSeen()
		seen.Add(p, c, reportNow)
		place, _ := p.Find(Who{User: String("5")})
		if _, lacking := seen.Lacking(p, place); lacking == want.isID() {
			t.Errorf("sub %s: Lacking = %v, want %v", sub, lacking, !want.isID())
		}
	}
}
