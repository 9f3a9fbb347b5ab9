package revocation

import (
	"fmt"
	"testing"
)

func standingIn(t *Table, now int64) (all []Standing, records []Fingerprint) {
	t.EachStanding(now, func(s Standing) bool {
		all, records = append(all, s), append(records, s.Fingerprint)
		return true
	})
	return all, records
}

// The list has what refuses later logins, and neither logouts nor the records that nodes keep for themselves.
func TestStandingRules(t *testing.T) {
	for _, c := range []struct {
		r    Request
		want int
	}{
		{Request{Action: Block, Match: match(t, "iss=a,sub=ann")}, 1},
		{Request{Action: Block, Match: match(t, "iss=a,sub=7")}, 2},
		{Request{Action: Block, Match: match(t, "iss=a,sub=ann"), ExpiresAt: t0 + 1000}, 0},
		{Request{Action: Unblock, Match: match(t, "iss=a,sub=ann")}, 0},
		{Request{Match: match(t, "iss=a,header.kid=k")}, 1},
		{Request{Match: match(t, "iss=a,sub=ann"), Below: &Below{"ver", 7}}, 1},
		{Request{Match: match(t, "iss=a,sub=ann")}, 0},
		{Request{Match: match(t, "iss=a,sid=s")}, 0},
		{Request{Match: match(t, "iss=a,jti=j,header.kid=k")}, 0},
		{Request{Action: Block, Match: match(t, "iss=a,token.type=api")}, 1},
		{Request{Match: match(t, "iss=a,token.other=f"), Below: &Below{"n", 7}}, 1},
		{Request{Match: match(t, "iss=a,sid=s"), Below: &Below{"token.other", 7}}, 1},
	} {
		r := &replica{Table: newTable(t, Policy{})}
		r.do(t, c.r, t0)
		if all, _ := standingIn(r.Table, t0+5000); len(all) != c.want {
			t.Errorf("%+v: %d rules, want %d", c.r, len(all), c.want)
		}
	}
	for _, name := range []string{tokenTimes, tokenMaybe, tokenNoKID, tokenFamily} {
		if stands(&Shape{Names: []string{"iss", name}, Compared: "n"}, ClassBelow) {
			t.Errorf("a record under %s is listed", name)
		}
	}
}

// A rule can be taken back by its records, also under a key that is no longer the primary one. A later one counts.
func TestStandingRulesAreTakenBack(t *testing.T) {
	for _, c := range []struct{ do, undo Request }{
		{Request{Action: Block, Match: match(t, "iss=a,sub=7")}, Request{Action: Unblock}},
		{Request{Match: match(t, "iss=a,header.kid=k")}, Request{Action: Withdraw}},
		{
			Request{Match: match(t, "iss=a,sub=7"), Below: &Below{"ver", 70}},
			Request{Action: Withdraw, Below: &Below{"ver", NoThreshold}},
		},
	} {
		for _, how := range []string{"by records", "by records of the old key", "by name under the new key"} {
			t.Run(fmt.Sprint(c.do.Match.Names(), c.undo.Action, how), func(t *testing.T) {
				r := &replica{Table: newTable(t, Policy{})}
				login := token(t, t0, map[string]any{"iss": "a", "sub": 7, "ver": 7})
				login.SetHeaderKID("k")
				r.do(t, c.do, t0)
				before, records := standingIn(r.Table, t0)
				if how != "by records" {
					ring, _ := r.Ring().Add(Key{9})
					ring, _ = ring.Use(Key{9}.ID())
					if err := r.SetRing(ring, t0); err != nil {
						t.Fatalf("SetRing: %v", err)
					}
				}
				wantStatus(t, "before", r.Check(login, t0), Revoked)
				undo := c.undo
				undo.Records = records
				if how == "by name under the new key" {
					undo.Records, undo.Match = nil, c.do.Match
				}
				r.do(t, undo, t0+1)
				wantStatus(t, "taken back", r.Check(login, t0+1), Active)
				for _, s := range before {
					if _, ok := r.Standing(s.Fingerprint, t0+1); ok && (undo.Records != nil || !r.Overruled(s, c.do.Match, t0+1)) {
						t.Errorf("%+v still stands", s)
					}
				}
				r.do(t, c.do, t0+2)
				wantStatus(t, "made again", r.Check(login, t0+2), Revoked)
				if again, _ := standingIn(r.Table, t0+2); len(again) < len(before) {
					t.Errorf("the list lacks the new rule: %+v", again)
				}
			})
		}
	}
}
