package revocation

import (
	"fmt"
	"testing"
)

// Report returns the report of s at t0.
func (s *TokenStats) Report() []byte { return s.ReportAt(t0) }

// statsAhead returns a TokenStats that has seen a token of each user at now, dated this many seconds later.
func statsAhead(t *testing.T, p *Policy, now, seconds int64, users ...string) *TokenStats {
	stats := NewTokenStats()
	for _, user := range users {
		stats.Add(p, claims(t, datedPayload(fmt.Sprintf(`"sub":%q,"iat":%d`, user, now/1000+seconds))), 0, now)
	}
	return stats
}

// witnessAt returns the witness against the cutoff of r at now.
func witnessAt(t *testing.T, p *Policy, s *TokenStats, r *Request, now int64) string {
	return newTable(t, *p).Witness(s, Intent{Request: r, CutAt: now + p.Default.Skew.Milliseconds() + 1}, now)
}

// The tokens of one user move the cutoffs for about a minute, and fail nobody else's logout. Those of several users
// move them for about ten minutes, and fail logouts while they lie ahead, also at a peer and after a restart.
func TestEvidenceOfAFastClockEnds(t *testing.T) {
	p := validPolicy(t, Policy{Together: true})
	r := &Request{Match: match(t, "sub=7")}
	const minute = hour / 60
	for _, c := range []struct {
		ahead, after int64
		users        []string
		lead         int64
		fails        bool
	}{
		{ahead: 0, users: []string{"a", "b"}},
		{ahead: 1, users: []string{"a"}, lead: 1000},
		{ahead: 1, users: []string{"a"}, after: 28 * 24 * hour, lead: 1000},
		{ahead: 1, users: []string{"a"}, after: 31 * 24 * hour},
		{ahead: 3, users: []string{"a"}, lead: 4000},
		{ahead: 3, users: []string{"a", "a"}, after: 2 * minute},
		{ahead: 3, users: []string{"a", "b"}, after: 10 * minute, lead: 4000},
		{ahead: 3, users: []string{"a", "b"}, after: 12 * minute},
		{ahead: 5, users: []string{"a", "b"}, lead: 5000},
		{ahead: 6, users: []string{"a", "a"}},
		{ahead: 6, users: []string{"a", "b"}, after: 5000, fails: true},
		{ahead: 6, users: []string{"a", "b"}, after: 7000},
		{ahead: 900, users: []string{"a", "b"}, after: 10 * minute, fails: true},
		{ahead: 900, users: []string{"a", "b"}, after: 12 * minute},
	} {
		stats, peer, restarted := statsAhead(t, p, t0, c.ahead, c.users...), NewTokenStats(), NewTokenStats()
		peer.Merge(p, stats.Report(), t0)
		stored, _ := stats.Marshal()
		restarted.Unmarshal(stored)

		for node, s := range map[string]*TokenStats{"original": stats, "peer": peer, "restarted": restarted} {
			lead, why := s.Lead(p, r, t0+c.after), witnessAt(t, p, s, r, t0+c.after)
			if lead != c.lead || (why != "") != c.fails {
				t.Errorf("%+v, %s node: Lead = %d, Witness = %q", c, node, lead, why)
			}
		}
	}
}

// Setting the issuer's skew cures the failure at once.
func TestSkewOutweighsEvidenceOfAFastClock(t *testing.T) {
	stats := statsAhead(t, validPolicy(t, Policy{Together: true}), t0, 20, "a", "b")
	p := validPolicy(t, Policy{Together: true, Default: Settings{Skew: 20e9}})
	if why := witnessAt(t, p, stats, &Request{Match: match(t, "sub=7")}, t0); why != "" {
		t.Errorf("Witness with a skew of 20 s = %q, want none", why)
	}
}

// To a replica whose own clock is slow, all new tokens look dated ahead. That is no evidence against the issuer.
func TestReportOfASlowReplicaShowsNoFastClock(t *testing.T) {
	p := validPolicy(t, Policy{Together: true})
	r := &Request{Match: match(t, "sub=7")}
	for _, slow := range []int64{3, 20} {
		node, now := NewTokenStats(), t0-slow*1000
		node.Merge(p, statsAhead(t, p, now, slow, "a", "b").ReportAt(now), t0)
		if lead, why := node.Lead(p, r, t0), witnessAt(t, p, node, r, t0); lead != 0 || why != "" {
			t.Errorf("replica %d s slow: Lead = %d, Witness = %q, want neither", slow, lead, why)
		}
	}
}

// Rounding to the nearest second moves a cutoff by only half a second, so that a token of a second later passes it.
func TestRoundingToTheNearestSecond(t *testing.T) {
	p := validPolicy(t, Policy{Together: true})
	if lead := statsAhead(t, p, t0+600, 1, "a").Lead(p, &Request{Match: match(t, "sub=7")}, t0); lead != 500 {
		t.Errorf("Lead after a token that was 400 ms ahead = %d, want 500", lead)
	}
}
