package revocation

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

const reportNow = 1_800_000_000_000

func reportPolicy(t *testing.T, p Policy) *Policy {
	t.Helper()
	if err := p.Validate(); err != nil {
		t.Fatalf("Validate: %v", err)
	}
	return &p
}

func reportClaims(t *testing.T, format string, a ...any) *Claims {
	t.Helper()
	c, err := ParseClaims(fmt.Appendf(nil, format, a...))
	if err != nil {
		t.Fatalf("ParseClaims: %v", err)
	}
	return c
}

// findings returns all that s says about writes for the user 7.
func findings(s *Seen, p *Policy) string {
	place, _ := p.Find(Who{User: String("7")})
	m := place.Match
	lacking, _ := s.Lacking(p, place)
	unmatched, _ := s.Unmatched(p, m)
	several, _ := s.Several(p, m)
	misprinted, _ := s.Misprinted(p, m)
	return fmt.Sprint(lacking, misprinted, unmatched, several, s.cutoffOutlook(p, m, reportNow),
		s.belowOutlook(p, m, "ver"))
}

// A node judges by a report as it would by the tokens, however often the report arrives, and learns no value.
func TestReportStandsForTheTokens(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		settings Settings
		tokens   []string
	}{
		{tokens: []string{`"sub":"canary","iat":1`}},
		{tokens: []string{`"ID":"canary","iat":1`}},
		{tokens: []string{`"sub":1e30,"iat":1`}},
		{tokens: []string{`"sub":1e30,"iat":1`, `"sub":5,"iat":1`}},
		{tokens: []string{`"sub":"a@canary.example","userId":4,"ver":2`, `"sub":"b@canary.example"`}},
		{tokens: []string{`"sub":1,"ver":"canary","rev":3,"act":{"sub":"canary"}`}},
		{Settings{UserClaim: "ID"}, []string{`"sub":"canary","iat":1`}},
		{Settings{LifetimeWithoutIAT: 10 * time.Hour}, []string{`"sub":1`}},
	} {
		p, replica, node := reportPolicy(t, Policy{Together: true, Default: c.settings}), NewSeen(), NewSeen()
		for i := range 20 {
			for _, token := range c.tokens {
				replica.Add(p, reportClaims(t, `{"iss":"canary",%s,"exp":%d}`, token, reportNow/1000+60+i), reportNow)
			}
		}
		for range 2 {
			node.Merge(p, replica.Report(), reportNow)
			replica.Merge(p, node.Report(), reportNow)
			got, want := findings(node, p), findings(replica, p)
			if got != want || node.Version() != replica.Version() {
				t.Errorf("%s:\n got %s\nwant %s", c.tokens, got, want)
			}
		}
		if report := string(replica.Report()); strings.Contains(report, "canary") {
			t.Errorf("a value travels: %s", report)
		}
	}
}

func TestReportsAreBounded(t *testing.T) {
	t.Parallel()
	p, s := reportPolicy(t, Policy{Issuers: map[string]Settings{"a": {}, "t*": {}}}), NewSeen()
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
	if len(s.issuers) != 1 || len(a.others) != seenNames || len(a.whole) > 2*seenNames || len(a.Forms) != 1 ||
		len(a.Roles[0].Used)+len(a.Roles[0].Beside) > 0 || a.Undated > MaxCeiling || a.Actors.Actors != nil ||
		len(a.Actors.others) != seenNames || strings.Contains(strings.Join(a.others, ""), "\n") {
		t.Errorf("%s", s.Report())
	}
}

func TestSampler(t *testing.T) {
	p, seen, s := reportPolicy(t, Policy{Together: true}), NewSeen(), new(Sampler)
	machine, user := reportClaims(t, `{"scope":"x","act":{"client_id":"y"}}`), reportClaims(t, `{"tid":1,"a":2}`)
	allocs := testing.AllocsPerRun(100, func() {
		s.held, s.used = 0, 0
		s.kinds.Reset()
		for range 1000 {
			s.Offer(machine)
		}
		s.Offer(user) // one among many
	})
	if allocs != 0 {
		t.Errorf("%v allocations", allocs)
	}
	if err := user.Set("A", Int(1)); err != nil { // the caller reuses its claims
		t.Fatalf("Set: %v", err)
	}
	s.Drain(seen, p, reportNow)
	if got := seen.issuers[""]; !got.has("scope") || !got.has("tenant_id") || !got.has("a") ||
		got.has("A") || got.Actors == nil {
		t.Errorf("%s", seen.Report())
	}
}

func TestPrintedNumber(t *testing.T) {
	t.Parallel()
	const lost, other = -1, -2
	for text, want := range map[string]int64{
		"1.2345678e+07": 12345678, "1.234567e+06": 1234567, "1.2345678e+08": 123456780, "1.2345678E7": 12345678,
		"1.0E7": 10000000, "42.000000": 42, "%!s(float64=1e+06)": 1000000, "%!s(int=5)": 5, "%!d(float64=5)": 5,
		"9.007199254740991e+15": 1<<53 - 1,

		"9.007199254740992e+15": lost, "1e+21": lost, "1.23457e+07": lost, "1.234568e+07": lost, "1e+06": lost,
		"1.2345678901234568E18": lost, "1e+999": lost, "1.25e+01": lost,

		"": other, "42": other, "1e5": other, "12e345": other, "1.5": other,
		"10.0.0.1": other, "1+1": other, "%": other,
	} {
		n, exact, printed := printedNumber(text)
		if !printed {
			n = other
		} else if !exact {
			n = lost
		}
		if n != want {
			t.Errorf("%q: %d, want %d", text, n, want)
		}
	}
}

// A logout by token finds the user that checks find. If there is none, a logout by id is void.
func TestUserOfAnObjectOrFloat(t *testing.T) {
	t.Parallel()
	p := reportPolicy(t, Policy{Together: true})
	for sub, want := range map[string]Value{
		`5.0`: Int(5), `{"id":5,"email":"a@b.example"}`: Int(5), `{"email":"a@b.example","id":"u"}`: String("u"),
		`{"no":5}`: {}, `1.344e30`: String("1.344e30"),
	} {
		c, seen := reportClaims(t, `{"sub":%s}`, sub), NewSeen()
		m, err := p.User(c)
		if got, _ := m.Get("sub"); got != want || (err == nil) != want.names() {
			t.Errorf("%s: %v, %v", sub, got, err)
		}
		seen.Add(p, c, reportNow)
		place, _ := p.Find(Who{User: String("5")})
		if _, void := seen.Lacking(p, place); void == want.names() {
			t.Errorf("%s: void is %v", sub, void)
		}
	}
}
