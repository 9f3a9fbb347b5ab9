package revocation

import (
	"strings"
	"testing"
)

// User ids in a second format cause a warning only if they may belong to the user who logs out, and not if they are
// evidently those of other users. A peer and a restarted node decide alike.
func TestSurvivorsWarnsOfAnotherIDFormatOnlyIfItMayBeTheSameUser(t *testing.T) {
	const bob, eve = `"sub":"bob","sid":"b"`, ` "sub":"eve","sid":"e" `

	for _, c := range []struct {
		name    string
		tokens  string // the claims of the tokens seen, separated by spaces
		byToken bool   // whether a logout of bob by his token warns
		byID    bool   // whether a logout of bob by his id warns
	}{
		{
			name:   "a single user with a numeric id is somebody else",
			tokens: bob + eve + `"sub":"1337","sid":"x" "sub":"1337","sid":"y"`,
		},
		{
			name:   "a single SAML user is somebody else",
			tokens: bob + ` "sub":"samlp|acme|ann@acme.example"`,
		},
		{
			name:   "with several numeric ids, the caller may have passed the wrong id",
			tokens: bob + eve + `"sub":"1337","sid":"x" "sub":"1338","sid":"y"`,
			byID:   true,
		},
		{
			name:    "a numeric id in another claim may be bob's",
			tokens:  bob + ` "user_id":5`,
			byToken: true, byID: true,
		},
	} {
		p := newTable(t, Policy{Together: true}).Policy()
		stats, peer, restarted := NewTokenStats(), NewTokenStats(), NewTokenStats()
		for token := range strings.FieldsSeq(c.tokens) {
			stats.Add(p, claims(t, datedPayload(token)), 0, t0)
		}
		peer.Merge(p, stats.Report(), t0)
		stored, _ := stats.Marshal()
		restarted.Unmarshal(stored)

		for node, s := range map[string]*TokenStats{"original": stats, "peer": peer, "restarted": restarted} {
			// A logout by token has the token in its request, and a logout by id has nil.
			for token, want := range map[*Claims]bool{claims(t, datedPayload(bob)): c.byToken, nil: c.byID} {
				notes := s.Survivors(p, &Request{Match: match(t, "sub=bob"), Token: token}, ClassIssuedBefore, t0)
				if (notes != nil) != want {
					t.Errorf("%s, %s node: Survivors, by token %v = %v; want a note: %v",
						c.name, node, token != nil, notes, want)
				}
			}
		}
	}
}
