package revocation

import (
	"fmt"
	"math"
	"testing"
	"time"
)

const summaryNow = int64(1_800_000_000_000)

// summarized is a token with its summary in a table.
type summarized struct {
	*Table
	claims  *Claims
	summary Summary
	sampled Variety
}

func summarize(t *testing.T, table *Table, extra string, lifetime time.Duration) *summarized {
	t.Helper()
	s := &summarized{Table: table, claims: claims(t, fmt.Sprintf(
		`{"iss":"i","jti":"j","sid":"s","sub":"u","iat":%d,"exp":%d%s}`,
		summaryNow/1000, (summaryNow+ms(lifetime))/1000, extra))}
	s.claims.SetHeaderKID("k")
	s.sampled.First(s.claims)
	table.Summarize(s.claims, summaryNow, &s.summary)
	return s
}

func (s *summarized) clears(after time.Duration) bool {
	return s.Clears(&s.summary, summaryNow+ms(after), &s.sampled)
}

// withShapes returns a table with the policy of --jwt-secret-file, and a revocation of "other" for each claim.
func withShapes(t *testing.T, names ...string) *Table {
	t.Helper()
	table := newTable(t, Policy{Together: true, Default: Settings{AgesOut: true}})
	for _, name := range names {
		write(t, table, Request{Match: match(t, name+"=other"), ExpiresAt: summaryNow + ms(48*time.Hour)}, summaryNow)
	}
	return table
}

// A summary clears a token beside all usual shapes, and no longer once any of its values is revoked.
func TestSummary(t *testing.T) {
	const extra = `,"client_id":"c","tenant_id":"t","aud":["a","b"],"role":"r"`
	for _, revoked := range []string{
		"jti=j", "sid=s", "sub=u", "client_id=c", "tenant_id=t", "header.kid=k", "aud=a", "aud=b", "role=r",
	} {
		table := withShapes(t, "jti", "sid", "sub", "client_id", "tenant_id", HeaderKID, "aud", "role")
		write(t, table, Request{Action: Block, Match: match(t, "sub=blocked")}, summaryNow)
		s := summarize(t, table, extra, time.Hour)
		if n := testing.AllocsPerRun(10, func() { s.clears(0) }); !s.clears(0) || n != 0 {
			t.Fatalf("cleared: %v, with %v allocations", s.clears(0), n)
		}
		write(t, table, Request{Match: match(t, revoked), ExpiresAt: summaryNow + ms(48*time.Hour)}, summaryNow+2000)
		if v := table.Check(s.claims, summaryNow+2000); s.clears(2*time.Second) || v.Status != Revoked {
			t.Errorf("after the revocation of %s the token is cleared, or %s", revoked, v.Status)
		}
	}
}

// A summary clears a token beside an older cutoff of its user, by the time of issue that the settings give it.
func TestSummaryPassesCutoff(t *testing.T) {
	const issued = summaryNow - 600_000
	for name, tt := range map[string]struct {
		settings Settings
		iat      string
		passes   int64 // the latest cutoff at which the summary clears, relative to issued
	}{
		"plain":            {Settings{}, `,"iat":1799999400`, 0},
		"ages out":         {Settings{AgesOut: true}, `,"iat":1799999400`, 0},
		"fraction":         {Settings{}, `,"iat":1799999400.5`, 0},
		"backdated":        {Settings{Backdated: time.Second}, `,"iat":1799999400`, 1000},
		"dated by its exp": {Settings{OneDate: true, LifetimeWithoutIAT: time.Hour}, "", 0},
		"undated":          {Settings{OneDate: true}, "", math.MinInt64},
	} {
		table := newTable(t, Policy{Together: true, Default: tt.settings})
		write(t, table, Request{Action: Unblock, Match: match(t, "sub=u")}, summaryNow)
		s := summarized{Table: table, claims: claims(t, `{"sub":"u","exp":1800003000`+tt.iat+"}")}
		s.sampled.First(s.claims)
		for _, after := range []int64{-60_000, -1, 0, 1, 501, 1000, 1001, 60_000} {
			write(t, table, Request{Match: match(t, "sub=u"), IssuedBefore: issued + after}, summaryNow)
			table.Summarize(s.claims, summaryNow, &s.summary)
			v := table.Check(s.claims, summaryNow)
			if got := s.clears(0); got != (after <= tt.passes) || got && v.Status != Active {
				t.Errorf("%s, cutoff at %d ms: cleared: %v, and %s", name, after, got, v.Status)
			}
		}
	}
}

// A token that comes before its iat gets a summary with its time of issue as soon as that has passed.
func TestSummaryOfEarlyToken(t *testing.T) {
	s := summarize(t, withShapes(t), "", time.Hour)
	write(t, s.Table, Request{Match: match(t, "sub=u"), IssuedBefore: summaryNow}, summaryNow)
	s.Summarize(s.claims, summaryNow-50, &s.summary)
	s.Summarize(s.claims, summaryNow, &s.summary)
	if !s.clears(0) {
		t.Error("not cleared")
	}
}

func TestSummaryIsVoid(t *testing.T) {
	for name, change := range map[string]func(*summarized){
		"a new shape": func(s *summarized) { write(t, s.Table, Request{Match: match(t, "sid=x")}, summaryNow) },
		"a new class": func(s *summarized) {
			write(t, s.Table, Request{Action: Block, Match: match(t, "sub=x")}, summaryNow)
		},
		"a new policy":     func(s *summarized) { s.SetPolicy(policy(t, Policy{})) },
		"another table":    func(s *summarized) { s.Table = summarize(t, withShapes(t, "sub"), "", time.Hour).Table },
		"the zero summary": func(s *summarized) { s.summary = Summary{} },
		"a sample is due":  func(s *summarized) { s.sampled.Reset() },
	} {
		s := summarize(t, withShapes(t, "sub"), "", time.Hour)
		before := s.clears(0)
		change(s)
		if !before || s.clears(0) {
			t.Errorf("%s: cleared before: %v, after: %v", name, before, s.clears(0))
		}
	}
	for _, extra := range []string{`,"act":{"sub":"agent"}`, `,"role":{"id":1}`, `,"role":1.5`, `,"role":["a",{}]`} {
		if summarize(t, withShapes(t, "role"), extra, time.Hour).clears(0) {
			t.Errorf("a token with %s is cleared", extra)
		}
	}
}

// A summary never clears a token at a time at which a check would not answer Active.
func TestSummaryEnds(t *testing.T) {
	for _, lifetime := range []time.Duration{time.Second, time.Minute, time.Hour, 72 * time.Hour} {
		s := summarize(t, withShapes(t, "sub"), "", lifetime)
		for after := -time.Hour; after < 26*time.Hour; after += 37 * time.Second {
			active := s.Check(s.claims, summaryNow+ms(after)).Status == Active
			if s.clears(after) && !active {
				t.Fatalf("a token of %s is cleared after %s", lifetime, after)
			}
			s.Summarize(s.claims, summaryNow+ms(after), &s.summary)
			if s.clears(after) != active {
				t.Fatalf("a token of %s after %s: active: %v, but not so by a new summary", lifetime, after, active)
			}
		}
	}
}

// The layouts of a view are limited. Tokens that have one keep it.
func TestSummaryLayoutsAreBounded(t *testing.T) {
	table := withShapes(t, "jti", "sid", "sub", "tenant_id", "client_id")
	of := func(client int) *summarized {
		return summarize(t, table, fmt.Sprintf(`,"tenant_id":"t","client_id":"c%d"`, client), time.Hour)
	}
	for client := range maxLayouts {
		of(client)
	}
	if of(0).summary == (Summary{}) || of(maxLayouts).summary != (Summary{}) {
		t.Errorf("summaries of the first and of one too many: %x, %x", of(0).summary, of(maxLayouts).summary)
	}
}
