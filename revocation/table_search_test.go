package revocation

import (
	"slices"
	"testing"
)

// Table.Fingerprints contains the fingerprint of every write about the tokens that are searched for, under both keys of
// the ring, and not that of other writes. A search of the audit log relies on this.
func TestFingerprintsFindWritesAboutTheSameTokens(t *testing.T) {
	p := Policy{Issuers: map[string]Settings{"https://a": {}, "https://b": {}}}
	table := newTable(t, p)
	if err := table.SetRing(twoKeyRing(t), t0); err != nil {
		t.Fatalf("SetRing: %v", err)
	}

	for name, c := range map[string]struct {
		Request          // what was written
		search    string // the match to search for
		wantFound bool
	}{
		"log out everywhere": {Request{Match: match(t, "iss=https://a,sub=ann")}, "iss=https://a,sub=ann", true},
		"without an issuer":  {Request{Match: match(t, "iss=https://a,sub=ann")}, "sub=ann", true},
		"for all issuers":    {Request{Match: match(t, "sub=ann")}, "iss=https://b,sub=ann", true},
		"a block":            {Request{Action: Block, Match: match(t, "sub=ann")}, "sub=ann", true},
		"an unblock":         {Request{Action: Unblock, Match: match(t, "sub=ann")}, "sub=ann", true},
		"a session":          {Request{Match: match(t, "iss=https://b,sid=1")}, "sid=1", true},
		"a number":           {Request{Match: match(t, "sub=17")}, "sub=17", true},
		"capital letters": {
			Request{Match: match(t, "sub=0193ABCD-0000-7000-8000-000000000001")},
			"sub=0193abcd-0000-7000-8000-000000000001", true,
		},
		"a token version": {
			Request{Match: match(t, "sub=ann"), Below: &Below{Claim: "ver", Value: 7}}, "sub=ann", true,
		},
		"somebody else":          {Request{Match: match(t, "sub=bob")}, "sub=ann", false},
		"another issuer":         {Request{Match: match(t, "iss=https://a,sub=ann")}, "iss=https://b,sub=ann", false},
		"a session of that name": {Request{Match: match(t, "sid=ann")}, "sub=ann", false},
	} {
		write(t, table, c.Request, t0)
		plan, err := table.Spell(c.Request, t0, t0)
		if err != nil {
			t.Fatalf("Spell: %v", err)
		}

		found := table.Fingerprints(match(t, c.search))
		for number, key := range []Key{testKey, otherKey} {
			if got := slices.Contains(found, key.Record(plan.Main()).Fingerprint); got != c.wantFound {
				t.Errorf("%s, key %d: the write is among the %d Fingerprints(%s) = %t, want %t",
					name, number, len(found), c.search, got, c.wantFound)
			}
		}
	}
}
