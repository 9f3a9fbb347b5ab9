package revocation

import (
	"fmt"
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
			name:    "eve's session has had both formats, so bob's may have too",
			tokens:  bob + eve + `"sub":5,"sid":"e"`,
			byToken: true, byID: true,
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

// Two processes that have each seen one user id know together that it is no constant. The evidence survives a restart.
func TestSharedIDAcrossProcesses(t *testing.T) {
	p := validPolicy(t, Policy{Together: true})
	node, login := NewTokenStats(), match(t, "sub=login")
	learn := func(token string) {
		replica := NewTokenStats()
		replica.Add(p, claims(t, datedPayload(token)), 0, t0)
		node.Merge(p, replica.Report(), t0)
		stored, _ := node.Marshal()
		node = NewTokenStats()
		node.Unmarshal(stored)
	}

	for _, c := range [][2]string{
		{`"sub":"login","username":"ann"`, ""},
		{`"sub":"login","username":"bob"`, ""},
		{`"sub":"login","username":"cy"`, "username"},
		{`"sub":"di"`, ""},
	} {
		learn(c[0])
		if got := node.SharedID(p, login); got != c[1] {
			t.Errorf("SharedID after %s = %q, want %q", c[0], got, c[1])
		}
	}
}

// The statistics that 0.10 has stored still open, with the fields that are gone.
func TestStatsOfTheLastReleaseOpen(t *testing.T) {
	p, stats := validPolicy(t, Policy{Together: true}), NewTokenStats()
	stats.Unmarshal(fmt.Appendf(nil, `{"":{"Names":["sub"],"Forms":{"sub":1},"Dated":true,"Actors":{"Names":["sub"]},`+
		`"Users":{"Any":1,"Many":1,"Switched":0},"Lengths":[0,0,65536,0,0,0],"Roles":[{"Used":["sub"],"Named":true}],`+
		`"Kinds":[{"IDs":{"sub":1},"User":"sub","Until":%d,"Shared":%[1]d}]}}`, t0+hour))
	if note := stats.Lacking(p, Place{Match: match(t, "sub=ann@shop.test")}); !note.Void() {
		t.Errorf("Lacking of an address among numbers = %v, want a note", note)
	}
}
