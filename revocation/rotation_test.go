package revocation

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

// Joining the rotation states (Mark) of a refresh token family in any order keeps the latest generation, and for that
// generation the earliest time. The encoded value is pinned too, because journals store it.
func TestMarksJoinToLatestGenerationAndEarliestTime(t *testing.T) {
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

// The rotation state of refresh tokens (Mark) is separate from revocations: a new generation invalidates no cached
// verdict, no check looks a mark up, and no request can write one.
func TestMarksAreSeparateFromRevocations(t *testing.T) {
	const now = 1_800_000_000_000
	table, err := NewTable(TableConfig{Key: Key{1}})
	if err != nil {
		t.Fatalf("NewTable: %v", err)
	}
	defer table.Close()

	// The token has the reserved claim of marks, so it would match if a check looked them up.
	payload := fmt.Sprintf(`{"iss":"i","sid":"s","token.family":"s","iat":%d,"exp":%d}`, now/1000, now/1000+600)
	r := refreshOf(t, table.Policy(), payload)

	// Store the marks of two generations. Each lasts for the token's 600 s and a grace of 30 s.
	changes := table.Changes()
	for generation := range int32(2) {
		position, _ := changes.Since(changes.Run(), 0)
		mark := table.PlanMark(&r, Mark{generation + 1, now / 1000}, Record{}, 30*time.Second, now).Main()
		if _, err := table.Define(mark.Shape, mark.ExpiresAt, now, Unbound); err != nil {
			t.Fatalf("Define: %v", err)
		}
		if _, err := table.Merge(table.Record(mark), 1, now, false); err != nil {
			t.Fatalf("Merge: %v", err)
		}
		if mark.ExpiresAt != now/1000+630 {
			t.Fatalf("PlanMark() expires at %d, want the token's exp plus the grace, %d", mark.ExpiresAt, now/1000+630)
		}

		// The first mark defines a new shape, which does invalidate cached verdicts.
		if _, changed := changes.Since(changes.Run(), position); generation > 0 && len(changed) > 0 {
			t.Errorf("Since(before the second mark) = %v, want no changed slots", changed)
		}
	}

	// A check of the token reads no record.
	if v, steps := table.Explain(r.Claims, now); v.Status != Active || len(steps) > 0 {
		t.Errorf("Explain() = %+v, %+v, want active without any step", v, steps)
	}

	// A request that names the match of a mark is refused.
	for _, action := range []Action{Revoke, Block, Withdraw} {
		_, err := table.Spell(Request{Action: action, Match: r.markMatch, Below: &Below{"gen", 1 << 40}}, now, now)
		if field, ok := errors.AsType[*FieldError](err); !ok || field.Field != "match.token.family" {
			t.Errorf("Spell(action %d on a mark) = %v, want an error for match.token.family", action, err)
		}
	}
}

// If an issuer has its own session claim, a rotated token still gets sid. Both a detected reuse and a logout by the
// issuer's claim revoke the family, whichever of the two claims a token has.
func TestFamilyIsRevokedUnderSidAndCustomSessionClaim(t *testing.T) {
	const now = 1_800_000_000_000
	table, err := NewTable(TableConfig{Key: Key{1}, Policy: Policy{Default: Settings{SessionClaim: "family"}}})
	if err != nil {
		t.Fatalf("NewTable: %v", err)
	}
	defer table.Close()
	token := func(claim, value string) Refresh {
		payload := fmt.Sprintf(`{"iss":"i",%q:%q,"iat":%d,"exp":%d}`, claim, value, now/1000, now/1000+600)
		return refreshOf(t, table.Policy(), payload)
	}

	// The family "reused" is ended by a reuse, and the family "out" by a logout.
	logout, err := table.Policy().Find(Who{Issuer: String("i"), Session: String("out")})
	if err != nil {
		t.Fatalf("Find: %v", err)
	}
	for _, r := range []Request{table.Policy().EndSession(new(token("family", "reused"))), {Match: logout.Match}} {
		plan, err := table.Spell(r, now, now)
		for _, rev := range plan.Revocations {
			_, defineErr := table.Define(rev.Shape, rev.ExpiresAt, now, Unbound)
			_, mergeErr := table.Merge(table.Record(rev), 1, now, false)
			err = errors.Join(err, defineErr, mergeErr)
		}
		if err != nil {
			t.Fatalf("writing %+v: %v", r, err)
		}
	}

	for _, claim := range []string{"family", "sid"} {
		if v := table.Check(token(claim, "reused").Claims, now); v.Status != Revoked {
			t.Errorf("Check(token with %s, after a reuse) = %s, want %s", claim, v.Status, Revoked)
		}
		if v := table.CheckRefresh(new(token(claim, "out")), now); v.Status != Revoked {
			t.Errorf("CheckRefresh(token with %s, after a logout) = %s, want %s", claim, v.Status, Revoked)
		}
	}
}
