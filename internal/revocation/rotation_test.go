package revocation

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

// Joining the rotation states (Mark) of a refresh token family in any order keeps the latest generation, and for that
// generation the earliest time. The encoded value is pinned too, because journals store it.
func TestMarksJoinToFirstIssueOfLatestGeneration(t *testing.T) {
	marks := []Mark{
		{Generation: 8, Second: 1_800_000_000},
		{Generation: 8, Second: 1_800_000_005},
		{Generation: 7, Second: 1_700_000_000},
	}
	const want = 36_854_705_663 // marks[0]: 8<<32 + (1<<32 - 1 - 1_800_000_000)
	record := func(i int) Record { return Record{Class: ClassBelow, Value: marks[i].Value()} }
	for _, order := range [][3]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}} {
		got := Join(Join(record(order[0]), record(order[1])), record(order[2])).Value
		if got != want {
			t.Errorf("Join(in the order %v).Value = %d, want %d", order, got, int64(want))
		}
		if MarkOf(got) != marks[0] {
			t.Errorf("MarkOf(%d) = %+v, want %+v", got, MarkOf(got), marks[0])
		}
	}
}

// refreshOf parses the JSON payload of a refresh token under the policy p.
func refreshOf(t *testing.T, p *Policy, payload string) Refresh {
	t.Helper()
	c, err := ParseClaims([]byte(payload))
	if err != nil {
		t.Fatalf("ParseClaims: %v", err)
	}
	r, err := p.Refresh(c, func() []byte { return []byte(payload) })
	if err != nil {
		t.Fatalf("Refresh: %v", err)
	}
	return r
}

// A refresh token without a session starts a family whose id is derived from the token. These ids are in the tokens of
// users, so no release may derive other ones.
func TestDerivedFamilyIDsAreStable(t *testing.T) {
	for payload, want := range map[string]string{
		`{"iss":"i","jti":"1"}`:           "vwz0UDphwLQMAJXvklq6GQ",
		`{"iss":"i","jti":1,"sid":""}`:    "vwz0UDphwLQMAJXvklq6GQ",
		`{"iss":"k","jti":"1"}`:           "FrSy02naNBkxRI98o-3Dvw",
		`{"iss":"i","sub":"ann","iat":1}`: "wKbRwXqHvbTPncoLrYxGuQ",
	} {
		if got := refreshOf(t, &Policy{}, payload).Session; got != want {
			t.Errorf("Refresh(%s).Session = %s, want %s", payload, got, want)
		}
	}
}

// refreshWithFamilyClaim returns a refresh token that was issued at t0 and lives for 600 s. It has token.family, the
// reserved claim of marks, so it would match a mark if a check looked them up.
func refreshWithFamilyClaim(t *testing.T, table *Table) *Refresh {
	t.Helper()
	payload := fmt.Sprintf(`{"iss":"i","sid":"s","token.family":"s","iat":%d,"exp":%d}`, t0/1000, t0/1000+600)
	return new(refreshOf(t, table.Policy(), payload))
}

// storeMark stores the rotation state (Mark) of r's family at t0, with a grace of 30 s, and returns what it has stored.
func storeMark(t *testing.T, table *Table, r *Refresh, generation int32) Revocation {
	t.Helper()
	mark := table.PlanMark(r, Mark{generation, uint32(t0 / 1000)}, Record{}, 30*time.Second, t0).Main()
	putRevocation(t, table, mark, t0)
	return mark
}

// The rotation state (Mark) of each generation lasts until the refresh token expires, plus the grace.
func TestMarkExpiresWithItsTokenPlusGrace(t *testing.T) {
	table := newTable(t, Policy{})
	r := refreshWithFamilyClaim(t, table)

	const want = uint32(t0/1000 + 600 + 30) // the token's lifetime, and the grace of storeMark
	for _, generation := range []int32{1, 2} {
		if got := storeMark(t, table, r, generation).ExpiresAt; got != want {
			t.Fatalf("PlanMark(generation %d) expires at %d, want %d", generation, got, want)
		}
	}
}

// Storing the rotation state (Mark) of a new generation invalidates no cached verdict, because it changes none.
func TestNewGenerationInvalidatesNoCachedVerdict(t *testing.T) {
	table := newTable(t, Policy{})
	r, changes := refreshWithFamilyClaim(t, table), table.Changes()
	storeMark(t, table, r, 1) // the first mark defines a new shape, which does invalidate cached verdicts

	position, _ := changes.Since(changes.Run(), 0)
	storeMark(t, table, r, 2)
	if _, changed := changes.Since(changes.Run(), position); len(changed) > 0 {
		t.Errorf("Since(before the second mark) = %v, want no changed slots", changed)
	}
}

// A check never looks up the rotation state (Mark), even for a token that has the claims of its record.
func TestCheckDoesNotReadMarks(t *testing.T) {
	table := newTable(t, Policy{})
	r := refreshWithFamilyClaim(t, table)
	storeMark(t, table, r, 1)
	storeMark(t, table, r, 2)

	if v, steps := table.Explain(r.Claims, t0); v.Status != Active || len(steps) > 0 {
		t.Errorf("Explain() = %+v, %+v, want active without any step", v, steps)
	}
}

// No request can change the rotation state (Mark). It is stored as a threshold on the claim gen, and a request for such
// a threshold is refused.
func TestRequestCannotWriteAMark(t *testing.T) {
	table := newTable(t, Policy{})
	r := refreshWithFamilyClaim(t, table)
	storeMark(t, table, r, 1)

	for _, action := range []Action{Revoke, Block, Withdraw} {
		_, err := table.Plan(Request{Action: action, Match: r.markMatch, Below: &Below{"gen", 1 << 40}}, bothClocks(t0))
		if field, ok := errors.AsType[*FieldError](err); !ok || field.Field != "match.token.family" {
			t.Errorf("Plan(action %d on a mark) = %v, want an error for match.token.family", action, err)
		}
	}
}

// refreshInSession returns a refresh token of the issuer "i" that was issued at t0, and has its session in claim.
func refreshInSession(t *testing.T, table *Table, claim, session string) *Refresh {
	t.Helper()
	payload := fmt.Sprintf(`{"iss":"i",%q:%q,"iat":%d,"exp":%d}`, claim, session, t0/1000, t0/1000+600)
	return new(refreshOf(t, table.Policy(), payload))
}

// A detected reuse revokes a session under the issuer's own session claim and under sid, because a rotated token gets
// sid whatever the issuer's claim is.
func TestReuseRevokesFamilyUnderEitherSessionClaim(t *testing.T) {
	n := &testNode{Table: newTable(t, Policy{Default: Settings{SessionClaim: "family"}})}
	n.mustWrite(t, n.Policy().EndSession(refreshInSession(t, n.Table, "family", "reused")), t0)

	for _, claim := range []string{"family", "sid"} {
		if v := n.Check(refreshInSession(t, n.Table, claim, "reused").Claims, t0); v.Status != Revoked {
			t.Errorf("Check(token with %s, after a reuse) = %s, want %s", claim, v.Status, Revoked)
		}
	}
}

// A logout by the issuer's own session claim also revokes a refresh token that has the session in sid, as a rotated
// token does.
func TestLogoutRevokesFamilyUnderEitherSessionClaim(t *testing.T) {
	n := &testNode{Table: newTable(t, Policy{Default: Settings{SessionClaim: "family"}})}
	logout, err := n.Policy().Find(Who{Issuer: String("i"), Session: String("out")})
	if err != nil {
		t.Fatalf("Find: %v", err)
	}
	n.mustWrite(t, Request{Match: logout.Match}, t0)

	for _, claim := range []string{"family", "sid"} {
		if v := n.CheckRefresh(refreshInSession(t, n.Table, claim, "out"), t0); v.Status != Revoked {
			t.Errorf("CheckRefresh(token with %s, after a logout) = %s, want %s", claim, v.Status, Revoked)
		}
	}
}
