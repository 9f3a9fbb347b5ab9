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
