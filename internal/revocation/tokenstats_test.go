package revocation

import (
	"slices"
	"testing"
)

// noteStep is a write, with the notes that its plan must have.
type noteStep struct {
	name, match string
	action      Action
	want        []string // the kinds of the notes
}

// wantNotesOfSteps applies the steps to table in order, one second apart, and checks the notes of each.
func wantNotesOfSteps(t *testing.T, table *Table, steps []noteStep) {
	t.Helper()
	for i, c := range steps {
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

// The plan of a write has a note if the policy does not know its issuer.
func TestWriteNotesAnUnknownIssuer(t *testing.T) {
	// The policy lists https://id.example and the pattern https://login.example/*/v2.0.
	wantNotesOfSteps(t, newTable(t, listedPolicy), []noteStep{
		{
			name:  "a listed issuer gets no note",
			match: "iss=https://id.example,sub=1", action: Revoke,
		},
		{
			name:  "an issuer that fits a pattern gets no note",
			match: "iss=https://login.example/a/v2.0,sub=1", action: Revoke,
		},
		{
			name:  "the pattern itself is unknown and matches no token",
			match: "iss=https://login.example/*/v2.0,sub=1", action: Revoke,
			want: []string{NoteIssuerUnknown, NoteVoidIssuer},
		},
		{
			name:  "an unlisted issuer is unknown",
			match: "iss=https://other.example,sub=1", action: Revoke,
			want: []string{NoteIssuerUnknown},
		},
	})
}

// The plan of an unblock has a note if there is no block to lift. The steps run in order on one table.
func TestUnblockNotesThatNothingIsBlocked(t *testing.T) {
	// The policy lists https://id.example, so the issuer causes no note.
	wantNotesOfSteps(t, newTable(t, listedPolicy), []noteStep{
		{
			name:  "a cutoff, which is no block, gets no note",
			match: "iss=https://id.example,sub=1", action: Revoke,
		},
		{
			name:  "an unblock before any block is needless",
			match: "iss=https://id.example,sub=1", action: Unblock,
			want: []string{NoteNotBlocked},
		},
		{
			name:  "a block gets no note",
			match: "iss=https://id.example,sub=1", action: Block,
		},
		{
			name:  "an unblock finds that block, even with the id as a number",
			match: "iss=https://id.example,sub:=1", action: Unblock, // := makes the value a number
		},
		{
			name:  "a second unblock is needless",
			match: "iss=https://id.example,sub=1", action: Unblock,
			want: []string{NoteNotBlocked},
		},
	})
}

// The plan that revokes a signing key names no time from which its tokens are accepted, because whoever has the key can
// sign any iat.
func TestRevokedKeyHasNoUsableAfter(t *testing.T) {
	plan := applyRequest(t, newTable(t, oneDomainPolicy), Request{Match: match(t, "header.kid=k1")}, t0)
	if plan.UsableAfter != 0 {
		t.Errorf("UsableAfter = %d, want 0", plan.UsableAfter)
	}
}

// Revoking a signing key writes two rules: one for the key, and one for checks that do not know the key id of their
// token.
func TestRevokedKeyGetsTwoRules(t *testing.T) {
	plan := applyRequest(t, newTable(t, oneDomainPolicy), Request{Match: match(t, "header.kid=k1")}, t0)
	rules := slices.DeleteFunc(plan.Revocations, func(r Revocation) bool { return r.IsPart() })
	if len(rules) != 2 {
		t.Errorf("the plan has the rules %+v besides its parts, want 2", rules)
	}
}
