package revocation

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

// Vector 16 of rotation.
func TestMarksJoin(t *testing.T) {
	marks := []Mark{{8, 1_800_000_000}, {8, 1_800_000_005}, {7, 1_700_000_000}}
	record := func(i int) Record { return Record{Class: ClassBelow, Value: marks[i].Value()} }
	for _, order := range [][3]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}} {
		got := Join(Join(record(order[0]), record(order[1])), record(order[2])).Value
		if got != 36_854_705_663 || MarkOf(got) != marks[0] {
			t.Errorf("%v: %d, %+v", order, got, MarkOf(got))
		}
	}
}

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

// These names are in the tokens of users, so no release may derive other ones.
func TestNamesOfNewFamilies(t *testing.T) {
	for payload, want := range map[string]string{
		`{"iss":"i","jti":"1"}`:           "vwz0UDphwLQMAJXvklq6GQ",
		`{"iss":"i","jti":1,"sid":""}`:    "vwz0UDphwLQMAJXvklq6GQ",
		`{"iss":"k","jti":"1"}`:           "FrSy02naNBkxRI98o-3Dvw",
		`{"iss":"i","sub":"ann","iat":1}`: "wKbRwXqHvbTPncoLrYxGuQ",
	} {
		if got := refreshOf(t, &Policy{}, payload).Session; got != want {
			t.Errorf("%s: %s, want %s", payload, got, want)
		}
	}
}

func TestMarksConcernNobodyElse(t *testing.T) {
	const now = 1_800_000_000_000
	table, err := NewTable(TableConfig{Key: Key{1}})
	if err != nil {
		t.Fatalf("NewTable: %v", err)
	}
	defer table.Close()
	payload := fmt.Sprintf(`{"iss":"i","sid":"s","token.family":"s","iat":%d,"exp":%d}`, now/1000, now/1000+600)
	r, changes := refreshOf(t, table.Policy(), payload), table.Changes()
	for generation := range int32(2) {
		position, _ := changes.Since(changes.Run(), 0)
		mark := table.PlanMark(&r, Mark{generation + 1, now / 1000}, Record{}, 30*time.Second, now).Main()
		if _, err := table.Define(mark.Shape, mark.ExpiresAt, now, Unbound); err != nil {
			t.Fatalf("Define: %v", err)
		}
		if _, err := table.Merge(table.Record(mark), 1, now, false); err != nil || mark.ExpiresAt != now/1000+630 {
			t.Fatalf("%v, until %d", err, mark.ExpiresAt)
		}
		// The first one brings a new shape.
		if _, changed := changes.Since(changes.Run(), position); generation > 0 && len(changed) > 0 {
			t.Errorf("libraries forget verdicts: %v", changed)
		}
	}
	if v, steps := table.Explain(r.Claims, now); v.Status != Active || len(steps) > 0 {
		t.Errorf("%+v, %+v", v, steps)
	}
	for _, action := range []Action{Revoke, Block, Withdraw} {
		_, err := table.Spell(Request{Action: action, Match: r.mark, Below: &Below{"gen", 1 << 40}}, now, now)
		if field, ok := errors.AsType[*FieldError](err); !ok || field.Field != "match.token.family" {
			t.Errorf("a writer names the claim of marks: %v", err)
		}
	}
}

// The next token has sid, whichever claim the settings name. A logout by that claim still ends the family.
func TestFamilyInAnotherClaim(t *testing.T) {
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
	logout, err := table.Policy().Find(Who{Issuer: String("i"), Session: String("out")})
	if err != nil {
		t.Fatalf("Find: %v", err)
	}
	for _, r := range []Request{table.Policy().EndSession(new(token("family", "reused"))), {Match: logout.Match}} {
		plan, err := table.Spell(r, now, now)
		for _, rev := range plan.Revocations {
			_, undefined := table.Define(rev.Shape, rev.ExpiresAt, now, Unbound)
			_, unmerged := table.Merge(table.Record(rev), 1, now, false)
			err = errors.Join(err, undefined, unmerged)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, claim := range []string{"family", "sid"} {
		if v := table.Check(token(claim, "reused").Claims, now); v.Status != Revoked {
			t.Errorf("after a reuse a token with %s is %s", claim, v.Status)
		}
		if v := table.CheckRefresh(new(token(claim, "out")), now); v.Status != Revoked {
			t.Errorf("after a logout a refresh token with %s is %s", claim, v.Status)
		}
	}
}
