package revocation

import (
	"cmp"
	"strings"
	"testing"
)

// A logout by user id gets a "matches no token" note only if the tokens seen rule that id out: by their claims, by the
// format of their ids, or because their ids are rounded floats. The note makes the logout fail, so a false one is
// harmful too.
func TestLogoutByIDNotesWhenItMatchesNoToken(t *testing.T) {
	t.Parallel()
	const mail, uuid = `"sub":"a@b.example"`, "7c9e6679-7425-40de-944b-e07fc1f90ae7"
	const (
		claim  = NoteVoidClaim  // no token has such an id in the user's claim
		number = NoteVoidNumber // the tokens have rounded floats, and the id is not one of them
	)

	for _, c := range []struct {
		userClaim string            // Settings.UserClaim
		tokens    string            // the claims of the tokens seen, separated by spaces
		ids       map[string]string // for each id that is logged out, the kind of the note; empty: no note
		says      string            // a part of the note's message
	}{
		// All users are e-mail addresses. That rules out numbers and UUIDs, but not a name such as admin.
		{"", mail, map[string]string{"578": claim, uuid: claim, "admin": "", "c@d.example": ""}, "e-mail address"},
		// Only the claim email names users, which rules out names too.
		{
			"", `"email":"a@b.example"`,
			map[string]string{"578": claim, "admin": claim, "c@d.example": ""},
			"only by email",
		},
		// Users with names rule out nothing.
		{"", `"sub":"ann"`, map[string]string{"578": "", uuid: "", "c@d.example": ""}, ""},
		// One user or actor who is not an e-mail address makes a number possible.
		{"", mail + ` "sub":"ann"`, map[string]string{"578": ""}, ""},
		{"", mail + ` "sub":{"id":5}`, map[string]string{"578": ""}, ""},
		{"", mail + ` "sub":[5]`, map[string]string{"578": ""}, ""},
		{"", mail + `,"act":{"sub":5}`, map[string]string{"578": ""}, ""},
		{"no", mail + `,"no":5`, map[string]string{"578": ""}, ""},
		// The id is in an unknown member of sub, so it is found only if UserClaim names that member.
		{"", `"sub":{"no":498}`, map[string]string{"498": claim}, "--user-claim /sub/NAME"},
		{"/sub/no", `"sub":{"no":498}`, map[string]string{"498": ""}, ""},
		// All users are large floats. Only a float that is printed in full can match.
		{"", `"sub":1.344e30`, map[string]string{
			"1.344e30": "", "1.344e+30": "", "1.344E30": "", "5": number, "ann": number, "1.23457e+30": number,
			"1344000000000000000000000000001": number,
		}, "by the token"},
		// One user is the float 2^53 and one is small. Only 2^53+1, which no float can hold, is ruled out.
		{"", `"sub":9007199254740992.0 "sub":5.0`, map[string]string{
			"9007199254740992": "", "9007199254740993": number, "5": "",
		}, "by the token"},
		// A large float counts only if it is the user id: in the configured claim, or in the id member of sub.
		{"", `"userID":1e30`, map[string]string{"1e30": claim}, "--user-claim NAME"},
		{"userID", `"userID":1e30`, map[string]string{"1e30": "", "5": number}, ""},
		{"", `"sub":{"id":1e30}`, map[string]string{"1e30": "", "5": number}, ""},
		{"", `"sub":{"id":7,"quota":1e30}`, map[string]string{"5": "", "9007199254740993": ""}, ""},
		{"no", `"sub":"access","no":1e30`, map[string]string{"1e+30": "", "5": number}, ""},
	} {
		p := reportPolicy(t, Policy{Together: true, Default: Settings{UserClaim: c.userClaim}})
		stats := NewTokenStats()
		for token := range strings.FieldsSeq(c.tokens) {
			stats.Add(p, claimsf(t, "{%s}", token), 0, reportNow)
		}

		for id, want := range c.ids {
			place, _ := p.Find(Who{User: String(id)})
			note := cmp.Or(stats.Lacking(p, place), stats.Misprinted(p, place.Match))
			if note.Kind != want || want != "" && !strings.Contains(note.Message, c.says) {
				t.Errorf("tokens %s, id %s: Lacking or Misprinted = %v, want the kind %q with %q",
					c.tokens, id, note, want, c.says)
			}
		}
	}
}

// If a token's user id is a float of at least 2^53, a logout by any printed form of that float revokes the token. The
// user with the next float stays Active.
func TestLogoutFindsFloatUserIDInEveryPrintedForm(t *testing.T) {
	t.Parallel()
	for _, id := range []string{
		"1.2345678901234568e+18", "1.2345678901234568e18", "1.2345678901234568E18", "1.2345678901234568E+18",
		"1234567890123456800", "1234567890123456768", "1234567890123456768.000000",
		"%!s(float64=1.2345678901234568e+18)",
	} {
		// X stands for the user's id in the token.
		for _, token := range []string{`"sub":X`, `"sub":{"id":X}`, `"sub":[X]`, `"sub":1,"act":{"sub":X}`} {
			n := &testNode{Table: newTable(t, oneDomainPolicy)}
			place, _ := n.Policy().Find(Who{User: String(id)})
			n.mustWrite(t, Request{Match: place.Match}, t0)

			for user, want := range map[string]Status{
				"1.2345678901234568e18": Revoked,
				"1234567890123456789.0": Revoked, // rounds to the same float
				"1.234567890123457e18":  Active,  // the next float
				"1e999":                 Active,  // too large for a float
			} {
				tok := claims(t, datedPayload(strings.Replace(token, "X", user, 1)))
				if got := checkAllWays(t, n.Table, tok, t0).Status; got != want {
					t.Errorf("revoked %s: Check(%s with X = %s) = %s, want %s", id, token, user, got, want)
				}
				// A client that has only a Bloom filter must agree.
				if got := n.status(t, tok); got != want {
					t.Errorf("revoked %s: testNode.status(%s with X = %s) = %s, want %s", id, token, user, got, want)
				}
			}
		}
	}
}
