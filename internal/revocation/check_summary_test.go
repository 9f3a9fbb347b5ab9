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
	s.sampled.First(s.claims) // Clears returns false for a kind of token that was never sampled
	table.Summarize(s.claims, summaryNow, &s.summary)
	return s
}

// clears calls Table.Clears for the token, at the time after past summaryNow.
func (s *summarizedToken) clears(after time.Duration) bool {
	return s.Clears(&s.summary, summaryNow+ms(after), &s.sampled)
}

// tableWithShapes returns a table that has one live shape for each of the claim names, with a revocation of the value
// "other". Its policy treats all issuers as one, and lets tokens expire by their age.
func tableWithShapes(t *testing.T, names ...string) *Table {
	t.Helper()
	table := newTable(t, Policy{Together: true, Default: Settings{AgesOut: true}})
	for _, name := range names {
		write(t, table, Request{Match: match(t, name+"=other"), ExpiresAt: summaryNow + ms(48*time.Hour)}, summaryNow)
	}
	return table
}

// Clears confirms from the summary alone that a token is Active while all the usual shapes are live. It returns false
// once any value of the token is revoked.
func TestSummaryClearsTokenUntilItIsRevoked(t *testing.T) {
	// newSummarizedToken adds jti "j", sid "s", sub "u" and the key id "k" to these claims.
	const extra = `,"client_id":"c","tenant_id":"t","aud":["a","b"],"role":"r"`
	for _, revoked := range []string{
		"jti=j", "sid=s", "sub=u", "client_id=c", "tenant_id=t", "header.kid=k", "aud=a", "aud=b", "role=r",
	} {
		table := tableWithShapes(t, "jti", "sid", "sub", "client_id", "tenant_id", HeaderKID, "aud", "role")
		write(t, table, Request{Action: Block, Match: match(t, "sub=blocked")}, summaryNow) // a second class on sub
		s := newSummarizedToken(t, table, extra, time.Hour)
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

// Clears does not allocate, even while all the usual shapes are live.
func TestClearsAllocatesNothing(t *testing.T) {
	table := tableWithShapes(t, "jti", "sid", "sub", "client_id", "tenant_id", HeaderKID, "aud", "role")
	write(t, table, Request{Action: Block, Match: match(t, "sub=blocked")}, summaryNow)
	s := newSummarizedToken(t, table, `,"client_id":"c","tenant_id":"t","aud":["a","b"],"role":"r"`, time.Hour)

	if n := testing.AllocsPerRun(10, func() { s.clears(0) }); n != 0 {
		t.Fatalf("Clears allocates %v times, want 0", n)
	}
}

// Clears returns true for a token whose user has a cutoff, as long as the cutoff is not later than the token's time of
// issue, which depends on the issuer's settings. Otherwise one logout would slow down all later logins of the user.
func TestSummaryClearsTokenIssuedAfterCutoff(t *testing.T) {
	const issued = summaryNow - 600_000 // 1799999400 in seconds, an hour before the token's exp
	for name, tt := range map[string]struct {
		settings     Settings
		iat          string // JSON for the claim, if the token has it
		latestCutoff int64  // the latest cutoff at which the summary clears, in milliseconds after issued
	}{
		"issued at iat": {
			settings: Settings{}, iat: `,"iat":1799999400`, latestCutoff: 0,
		},
		"issued at iat, also if tokens expire by age": {
			settings: Settings{AgesOut: true}, iat: `,"iat":1799999400`, latestCutoff: 0,
		},
		"a fraction of iat is rounded down": {
			settings: Settings{}, iat: `,"iat":1799999400.5`, latestCutoff: 0,
		},
		"issued a second after a backdated iat": {
			settings: Settings{Backdated: time.Second}, iat: `,"iat":1799999400`, latestCutoff: 1000,
		},
		// OneDate accepts a token without iat. LifetimeWithoutIAT says how long before its exp it was issued.
		"without iat, issued one lifetime before exp": {
			settings: Settings{OneDate: true, LifetimeWithoutIAT: time.Hour}, iat: "", latestCutoff: 0,
		},
		"without iat and a lifetime, below every cutoff": {
			settings: Settings{OneDate: true}, iat: "", latestCutoff: math.MinInt64,
		},
	} {
		table := newTable(t, Policy{Together: true, Default: tt.settings})
		// The user also has an unblock, which must not keep Clears from returning true either.
		write(t, table, Request{Action: Unblock, Match: match(t, "sub=u")}, summaryNow)
		s := summarizedToken{Table: table, claims: claims(t, `{"sub":"u","exp":1800003000`+tt.iat+"}")}
		s.sampled.First(s.claims) // Clears returns false for a kind of token that was never sampled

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

	// Summarize 50 ms before the token's iat, which is summaryNow, and again at iat.
	s.Summarize(s.claims, summaryNow-50, &s.summary)
	s.Summarize(s.claims, summaryNow, &s.summary)
	if !s.clears(0) {
		t.Error("Clears(at the time of issue) = false, want true")
	}
}

// Clears returns false for an Active token whenever its summary cannot stand in for the full claims. Each case starts
// with a summary that clears the token, and changes one thing.
func TestClearsRefusesSummaryThatCannotReplaceTheClaims(t *testing.T) {
	for name, change := range map[string]func(*summarizedToken){
		// After these changes the summary may lack a lookup, or rest on other settings.
		"a new shape": func(s *summarizedToken) {
			write(t, s.Table, Request{Match: match(t, "sid=x")}, summaryNow)
		},
		"a new class": func(s *summarizedToken) {
			write(t, s.Table, Request{Action: Block, Match: match(t, "sub=x")}, summaryNow)
		},
		"a new policy": func(s *summarizedToken) { s.SetPolicy(validPolicy(t, Policy{})) },
		// These summaries were not made by the table that is asked.
		"another table": func(s *summarizedToken) {
			s.Table = newSummarizedToken(t, tableWithShapes(t, "sub"), "", time.Hour).Table
		},
		"the zero summary": func(s *summarizedToken) { s.summary = Summary{} },
		// The statistics of tokens need the full claims of one token of each kind.
		"a sample is due": func(s *summarizedToken) { s.sampled.Reset() },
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

// Clears always returns false for a token with an actor, or with a claim that a live shape names and that cannot be
// compared. Such a token needs the full check.
func TestSummaryNeverClearsActorsOrUncomparableClaims(t *testing.T) {
	for _, extra := range []string{`,"act":{"sub":"agent"}`, `,"role":{"id":1}`, `,"role":1.5`, `,"role":["a",{}]`} {
		if newSummarizedToken(t, tableWithShapes(t, "role"), extra, time.Hour).clears(0) {
			t.Errorf("Clears(token with %s) = true, want false", extra)
		}
	}
}

// As time passes, Clears never returns true for a token that Check would not find Active. With a renewed summary it
// returns true whenever Check finds the token Active.
func TestSummaryClearsOnlyWhileTokenIsActive(t *testing.T) {
	for _, lifetime := range []time.Duration{time.Second, time.Minute, time.Hour, 72 * time.Hour} {
		s := newSummarizedToken(t, tableWithShapes(t, "sub"), "", lifetime)
		// Go from before iat to past the default limit of a day, in uneven steps that fall on ever different seconds.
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

// The layouts, which hold the hashes that do not fit into a Summary, take bounded memory: a snapshot has at most
// maxLayouts. After that, a token that needs a new layout gets no summary, and one whose layout exists still does.
func TestSummaryLayoutsAreBounded(t *testing.T) {
	table := tableWithShapes(t, "jti", "sid", "sub", "tenant_id", "client_id")
	tokenOfClient := func(client int) *summarizedToken {
		return newSummarizedToken(t, table, fmt.Sprintf(`,"tenant_id":"t","client_id":"c%d"`, client), time.Hour)
	}

	// A summary has room for four hashes, which jti, sid, sub and tenant_id take. The hash of client_id goes into the
	// layout, so each client needs one of its own.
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
