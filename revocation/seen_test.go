package revocation

import (
	"slices"
	"testing"
)

// What is answered with a write says what it does not do.
func TestNotes(t *testing.T) {
	table := newTable(t, listed)
	for i, c := range []struct {
		name, match string
		action      Action
		want        []string
	}{
		{"an issuer of the file", "iss=https://id.example,sub=1", Revoke, nil},
		{"one of a pattern", "iss=https://login.example/a/v2.0,sub=1", Revoke, nil},
		{"a pattern", "iss=https://login.example/*/v2.0,sub=1", Revoke, []string{NoteIssuerUnknown, NoteVoidIssuer}},
		{"another one", "iss=https://other.example,sub=1", Revoke, []string{NoteIssuerUnknown}},
		{"no block", "iss=https://id.example,sub=1", Unblock, []string{NoteNotBlocked}},
		{"a block", "iss=https://id.example,sub=1", Block, nil},
		{"its end", "iss=https://id.example,sub:=1", Unblock, nil},
		{"its end again", "iss=https://id.example,sub=1", Unblock, []string{NoteNotBlocked}},
	} {
		plan := carryOut(t, table, Request{Match: match(t, c.match), Action: c.action}, t0+int64(i)*1000)
		var kinds []string
		for _, n := range plan.Notes {
			kinds = append(kinds, n.Kind)
		}
		if !slices.Equal(kinds, c.want) {
			t.Errorf("%s: %q, want %q", c.name, kinds, c.want)
		}
	}
}

// A revoked key may sign any iat, so there is no time from which its tokens pass.
func TestNoTokenOfAKeyPasses(t *testing.T) {
	plan := carryOut(t, newTable(t, oneFlag), Request{Match: match(t, "header.kid=k1")}, t0)
	rules := slices.DeleteFunc(plan.Revocations, func(r Revocation) bool { return r.IsPart() })
	if plan.UsableAfter != 0 || len(rules) != 2 {
		t.Errorf("%+v", plan)
	}
}
