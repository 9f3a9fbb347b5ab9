package revocation

import (
	"slices"
	"testing"
)

// The plan of a write has a note if its issuer is unknown or a pattern, or if an unblock finds no block. The cases run
// in order on one table.
func TestWritesNoteUnknownIssuersAndNeedlessUnblocks(t *testing.T) {
	table := newTable(t, listedPolicy)
	for i, c := range []struct {
		name, match string
		action      Action
		want        []string // the kinds of the notes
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
		plan := applyRequest(t, table, Request{Match: match(t, c.match), Action: c.action}, t0+int64(i)*1000)
		var kinds []string
		for _, n := range plan.Notes {
			kinds = append(kinds, n.Kind)
		}
		if !slices.Equal(kinds, c.want) {
			t.Errorf("%s: the plan has the notes %q, want %q", c.name, kinds, c.want)
		}
	}
}

// The plan that revokes a signing key names no time from which its tokens are accepted, because whoever has the key can
// sign any iat.
func TestRevokedKeyHasNoUsableAfter(t *testing.T) {
	plan := applyRequest(t, newTable(t, oneDomainPolicy), Request{Match: match(t, "header.kid=k1")}, t0)
	rules := slices.DeleteFunc(plan.Revocations, func(r Revocation) bool { return r.IsPart() })
	if plan.UsableAfter != 0 {
		t.Errorf("UsableAfter = %d, want 0", plan.UsableAfter)
	}
	if len(rules) != 2 {
		t.Errorf("the plan has the rules %+v besides its parts, want 2", rules)
	}
}
