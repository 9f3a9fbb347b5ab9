package revocation

import (
	"fmt"
	"testing"
)

// A node that knows refresh tokens without a user only from a report takes them for a witness for a day, and until all
// tokens are revoked.
func TestReportedKindIsAWitnessWhileItIsActive(t *testing.T) {
	table := newTable(t, Policy{Together: true})
	p, replica, node := table.Policy(), NewTokenStats(), NewTokenStats()
	for _, own := range []string{`"sub":"7"`, `"type":"refresh","jti":"a"`, `"type":"refresh","jti":"b"`} {
		replica.Add(p, claims(t, fmt.Sprintf(`{%s,"iat":%d,"exp":%d}`, own, t0/1000-60, (t0+23*hour)/1000)), 0, t0)
	}
	node.Merge(p, replica.Report(), t0)

	reset := Intent{Request: &Request{Match: match(t, "sub=7")}, AllOfUser: true}
	if table.Witness(node, reset, t0+hour) == "" {
		t.Error("Witness after an hour is empty, want the refresh tokens")
	}
	if why := table.Witness(node, reset, t0+24*hour+1); why != "" {
		t.Errorf("Witness after a day = %q, want none", why)
	}
	applyRequest(t, table, Request{Cutoff: true}, t0+hour)
	if why := table.Witness(node, reset, t0+hour); why != "" {
		t.Errorf("Witness after all tokens were revoked = %q, want none", why)
	}
}

// One revoked token that a node has seen itself does not outweigh the others of its kind, which a report shows.
func TestRevokedTokenDoesNotHideAReportedKind(t *testing.T) {
	table := newTable(t, Policy{Together: true})
	p, node := table.Policy(), NewTokenStats()
	node.Merge(p, statsAhead(t, p, t0, 60, "a", "b").Report(), t0)
	table.Remember(node, claims(t, datedPayload(fmt.Sprintf(`"sub":"c","jti":"c","iat":%d`, t0/1000+60))), 0, t0)
	applyRequest(t, table, Request{Match: match(t, "jti=c")}, t0)

	if table.Witness(node, Intent{Request: &Request{Match: match(t, "sub=7")}, CutAt: t0}, t0) == "" {
		t.Error("Witness is empty, want the tokens that are dated ahead")
	}
}

// Every node learns whose refresh tokens have a type.
func TestTypedRefreshTokensAreReported(t *testing.T) {
	p, first, peer := validPolicy(t, Policy{Together: true}), NewTokenStats(), NewTokenStats()
	first.Add(p, claims(t, datedPayload(`"iss":"shop","sub":"7","type":"refresh"`)), AsRefresh, t0)
	first.Add(p, claims(t, datedPayload(`"iss":"blog","sub":"7"`)), AsRefresh, t0)
	peer.Merge(p, first.Report(), t0)

	for iss, want := range map[string]bool{"shop": true, "blog": false} {
		if got := peer.TypesRefresh(p, claims(t, datedPayload(`"iss":"`+iss+`"`))); got != want {
			t.Errorf("TypesRefresh(%s) = %v, want %v", iss, got, want)
		}
	}
}
