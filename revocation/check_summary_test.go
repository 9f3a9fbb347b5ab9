package revocation

import (
	"fmt"
	"math"
	"testing"
	"time"
)

// summaryNow is the current time in the tests of summaries and lanes, in Unix milliseconds.
const summaryNow = int64(1_800_000_000_000)

// summarizedToken is a token together with its summary and the table that made it.
type summarizedToken struct {
	*Table
	claims  *Claims
	summary Summary
	sampled Variety
}

// newSummarizedToken summarizes a token that was issued at summaryNow. extra is JSON for further claims, starting with
// a comma.
func newSummarizedToken(t *testing.T, table *Table, extra string, lifetime time.Duration) *summarizedToken {
	t.Helper()
	s := &summarizedToken{Table: table, claims: claims(t, fmt.Sprintf(
		`{"iss":"i","jti":"j","sid":"s","sub":"u","iat":%d,"exp":%d%s}`,
		summaryNow/1000, (summaryNow+ms(lifetime))/1000, extra))}
	s.claims.SetHeaderKID("k")
	s.sampled.First(s.claims)
	table.Summarize(s.claims, summaryNow, &s.summary)
	return s
}

// clears calls Table.Clears for the token, at the time after past summaryNow.
func (s *summarizedToken) clears(after time.Duration) bool {
	return s.Clears(&s.summary, summaryNow+ms(after), &s.sampled)
}

// tableWithShapes returns a table with the policy of --jwt-secret-file and one live shape for each of the claim names.
// Each shape has a revocation of the value "other".
func tableWithShapes(t *testing.T, names ...string) *Table {
	t.Helper()
	table := newTable(t, Policy{Together: true, Default: Settings{AgesOut: true}})
	for _, name := range names {
		write(t, table, Request{Match: match(t, name+"=other"), ExpiresAt: summaryNow + ms(48*time.Hour)}, summaryNow)
	}
	return table
}

// A summary clears a token without allocating while all the usual shapes are live. It stops doing so once any value of
// the token is revoked.
func TestSummaryClearsTokenUntilItIsRevoked(t *testing.T) {
	const extra = `,"client_id":"c","tenant_id":"t","aud":["a","b"],"role":"r"`
	for _, revoked := range []string{
		"jti=j", "sid=s", "sub=u", "client_id=c", "tenant_id=t", "header.kid=k", "aud=a", "aud=b", "role=r",
	} {
		table := tableWithShapes(t, "jti", "sid", "sub", "client_id", "tenant_id", HeaderKID, "aud", "role")
		write(t, table, Request{Action: Block, Match: match(t, "sub=blocked")}, summaryNow)
		s := newSummarizedToken(t, table, extra, time.Hour)
		if n := testing.AllocsPerRun(10, func() { s.clears(0) }); n != 0 {
			t.Fatalf("Clears allocates %v times, want 0", n)
		}
		if !s.clears(0) {
			t.Fatalf("Clears(before the revocation of %s) = false, want true", revoked)
		}

		write(t, table, Request{Match: match(t, revoked), ExpiresAt: summaryNow + ms(48*time.Hour)}, summaryNow+2000)
		if v := table.Check(s.claims, summaryNow+2000); v.Status != Revoked {
			t.Errorf("Check(after the revocation of %s) = %s, want revoked", revoked, v.Status)
		}
		if s.clears(2 * time.Second) {
			t.Errorf("Clears(after the revocation of %s) = true, want false", revoked)
		}
	}
}

// A summary clears a token although its user has a cutoff, as long as the cutoff is not later than the token's time of
// issue, which depends on the issuer's settings. Otherwise one logout would slow down all later logins of the user.
func TestSummaryClearsTokenIssuedAfterCutoff(t *testing.T) {
	const issued = summaryNow - 600_000
	for name, tt := range map[string]struct {
		settings     Settings
		iat          string // JSON for the claim, if the token has it
		latestCutoff int64  // the latest cutoff at which the summary clears, in milliseconds after issued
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
		s := summarizedToken{Table: table, claims: claims(t, `{"sub":"u","exp":1800003000`+tt.iat+"}")}
		s.sampled.First(s.claims)

		// Raise the cutoff step by step past the time of issue.
		for _, after := range []int64{-60_000, -1, 0, 1, 501, 1000, 1001, 60_000} {
			write(t, table, Request{Match: match(t, "sub=u"), IssuedBefore: issued + after}, summaryNow)
			table.Summarize(s.claims, summaryNow, &s.summary)
			v := table.Check(s.claims, summaryNow)
			got := s.clears(0)
			if want := after <= tt.latestCutoff; got != want {
				t.Errorf("%s: Clears(cutoff at %+d ms) = %v, want %v", name, after, got, want)
			}
			if got && v.Status != Active {
				t.Errorf("%s: Check(cutoff at %+d ms) = %s, want active for a cleared token", name, after, v.Status)
			}
		}
	}
}

// A summary that is made before the token's iat, because the issuer's clock is ahead, is replaced once iat has passed.
// Only the new one knows the time of issue, and so can clear the token in spite of an older cutoff.
func TestSummaryMadeBeforeIATIsRenewed(t *testing.T) {
	s := newSummarizedToken(t, tableWithShapes(t), "", time.Hour)
	write(t, s.Table, Request{Match: match(t, "sub=u"), IssuedBefore: summaryNow}, summaryNow)

	s.Summarize(s.claims, summaryNow-50, &s.summary)
	s.Summarize(s.claims, summaryNow, &s.summary)
	if !s.clears(0) {
		t.Error("Clears(at the time of issue) = false, want true")
	}
}

// A summary no longer clears its token once the table's shapes, classes or policy change. Nor does it clear it in
// another table, when it is zero, or while a token of its kind is wanted as a sample.
func TestSummaryStopsClearingWhenTableChanges(t *testing.T) {
	for name, change := range map[string]func(*summarizedToken){
		"a new shape": func(s *summarizedToken) {
			write(t, s.Table, Request{Match: match(t, "sid=x")}, summaryNow)
		},
		"a new class": func(s *summarizedToken) {
			write(t, s.Table, Request{Action: Block, Match: match(t, "sub=x")}, summaryNow)
		},
		"a new policy": func(s *summarizedToken) { s.SetPolicy(validPolicy(t, Policy{})) },
		"another table": func(s *summarizedToken) {
			s.Table = newSummarizedToken(t, tableWithShapes(t, "sub"), "", time.Hour).Table
		},
		"the zero summary": func(s *summarizedToken) { s.summary = Summary{} },
		"a sample is due":  func(s *summarizedToken) { s.sampled.Reset() },
	} {
		s := newSummarizedToken(t, tableWithShapes(t, "sub"), "", time.Hour)
		if !s.clears(0) {
			t.Errorf("%s: Clears(before the change) = false, want true", name)
		}

		change(s)
		if s.clears(0) {
			t.Errorf("%s: Clears(after the change) = true, want false", name)
		}
	}
}

// A token with an actor, or with a claim that a live shape names and that cannot be compared, is never cleared by a
// summary. It needs the full check.
func TestSummaryNeverClearsActorsOrUncomparableClaims(t *testing.T) {
	for _, extra := range []string{`,"act":{"sub":"agent"}`, `,"role":{"id":1}`, `,"role":1.5`, `,"role":["a",{}]`} {
		if newSummarizedToken(t, tableWithShapes(t, "role"), extra, time.Hour).clears(0) {
			t.Errorf("Clears(token with %s) = true, want false", extra)
		}
	}
}

// As time passes, a summary never clears a token that Check would not find Active, and a renewed summary clears it
// whenever Check would.
func TestSummaryClearsOnlyWhileTokenIsActive(t *testing.T) {
	for _, lifetime := range []time.Duration{time.Second, time.Minute, time.Hour, 72 * time.Hour} {
		s := newSummarizedToken(t, tableWithShapes(t, "sub"), "", lifetime)
		for after := -time.Hour; after < 26*time.Hour; after += 37 * time.Second {
			active := s.Check(s.claims, summaryNow+ms(after)).Status == Active
			if s.clears(after) && !active {
				t.Fatalf("lifetime %s: Clears(after %s) = true, want false as the token is not active", lifetime, after)
			}

			s.Summarize(s.claims, summaryNow+ms(after), &s.summary)
			if s.clears(after) != active {
				t.Fatalf("lifetime %s: Clears(renewed after %s) = %v, want %v", lifetime, after, !active, active)
			}
		}
	}
}

// A snapshot holds at most maxLayouts layouts. After that, a token that needs a new layout gets no summary, and one
// whose layout exists still does.
func TestSummaryLayoutsAreBounded(t *testing.T) {
	table := tableWithShapes(t, "jti", "sid", "sub", "tenant_id", "client_id")
	tokenOfClient := func(client int) *summarizedToken {
		return newSummarizedToken(t, table, fmt.Sprintf(`,"tenant_id":"t","client_id":"c%d"`, client), time.Hour)
	}

	// The other four claims fill the words of a summary, so each client needs a layout of its own.
	for client := range maxLayouts {
		tokenOfClient(client)
	}

	if tokenOfClient(0).summary == (Summary{}) {
		t.Error("summary for the first client is zero, want a valid one")
	}
	if got := tokenOfClient(maxLayouts).summary; got != (Summary{}) {
		t.Errorf("summary for one client too many = %x, want zero", got)
	}
}
