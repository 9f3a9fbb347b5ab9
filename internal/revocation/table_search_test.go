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
		"finds a logout by its own match": {
			Request: Request{Match: match(t, "iss=https://a,sub=ann")},
			search:  "iss=https://a,sub=ann", wantFound: true,
		},
		"finds a logout at one issuer without naming it": {
			Request: Request{Match: match(t, "iss=https://a,sub=ann")},
			search:  "sub=ann", wantFound: true,
		},
		"finds a logout for all issuers by naming one": {
			Request: Request{Match: match(t, "sub=ann")},
			search:  "iss=https://b,sub=ann", wantFound: true,
		},
		"finds a block": {
			Request: Request{Action: Block, Match: match(t, "sub=ann")},
			search:  "sub=ann", wantFound: true,
		},
		"finds an unblock": {
			Request: Request{Action: Unblock, Match: match(t, "sub=ann")},
			search:  "sub=ann", wantFound: true,
		},
		"finds the deny of a session": {
			Request: Request{Match: match(t, "iss=https://b,sid=1")},
			search:  "sid=1", wantFound: true,
		},
		"finds a numeric id": {
			Request: Request{Match: match(t, "sub=17")},
			search:  "sub=17", wantFound: true,
		},
		"finds an upper-case UUID by its lower-case form": {
			Request: Request{Match: match(t, "sub=0193ABCD-0000-7000-8000-000000000001")},
			search:  "sub=0193abcd-0000-7000-8000-000000000001", wantFound: true,
		},
		"finds a threshold on a token version": {
			Request: Request{Match: match(t, "sub=ann"), Below: &Below{Claim: "ver", Value: 7}},
			search:  "sub=ann", wantFound: true,
		},
		"does not find another user": {
			Request: Request{Match: match(t, "sub=bob")},
			search:  "sub=ann", wantFound: false,
		},
		"does not find the user at another issuer": {
			Request: Request{Match: match(t, "iss=https://a,sub=ann")},
			search:  "iss=https://b,sub=ann", wantFound: false,
		},
		"does not find a session with the user's id": {
			Request: Request{Match: match(t, "sid=ann")},
			search:  "sub=ann", wantFound: false,
		},
	} {
		// Write the request, so that the table knows its shape, and plan it again to get its main revocation.
		write(t, table, c.Request, t0)
		plan, err := table.Plan(c.Request, bothClocks(t0))
		if err != nil {
			t.Fatalf("%s: Plan: %v", name, err)
		}

		// testKey and otherKey are the two keys of the ring.
		found := table.Fingerprints(match(t, c.search))
		for number, key := range []Key{testKey, otherKey} {
			if got := slices.Contains(found, key.Record(plan.Main()).Fingerprint); got != c.wantFound {
				t.Errorf("%s, key %d: the write is among the %d Fingerprints(%s) = %t, want %t",
					name, number, len(found), c.search, got, c.wantFound)
			}
		}
	}
}
