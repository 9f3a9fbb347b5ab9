package revocation

import (
	"fmt"
	"testing"
)

// listStanding returns the standing rules of the table, and their fingerprints in the same order.
func listStanding(t *Table, now int64) (all []Standing, records []Fingerprint) {
	t.EachStanding(now, func(s Standing) bool {
		all = append(all, s)
		records = append(records, s.Fingerprint)
		return true
	})
	return all, records
}

// EachStanding lists active blocks, denied signing keys and thresholds, but no logouts.
func TestEachStandingListsOnlyRulesThatRejectLaterLogins(t *testing.T) {
	for _, c := range []struct {
		request Request
		want    int // number of listed rules, five seconds after the write
	}{
		// A block is listed, and one of a numeric id twice: for 7 and for "7".
		{request: Request{Action: Block, Match: match(t, "iss=a,sub=ann")}, want: 1},
		{request: Request{Action: Block, Match: match(t, "iss=a,sub=7")}, want: 2},
		// A block that has ended and an unblock are not.
		{request: Request{Action: Block, Match: match(t, "iss=a,sub=ann"), ExpiresAt: t0 + 1000}, want: 0},
		{request: Request{Action: Unblock, Match: match(t, "iss=a,sub=ann")}, want: 0},
		// The deny of a signing key and a threshold are listed.
		{request: Request{Match: match(t, "iss=a,header.kid=k")}, want: 1},
		{request: Request{Match: match(t, "iss=a,sub=ann"), Below: &Below{"ver", 7}}, want: 1},
		// The logout of a user, of a session, or of one token under a signing key is not.
		{request: Request{Match: match(t, "iss=a,sub=ann")}, want: 0},
		{request: Request{Match: match(t, "iss=a,sid=s")}, want: 0},
		{request: Request{Match: match(t, "iss=a,jti=j,header.kid=k")}, want: 0},
		// Claim names that merely look like those that nodes write do not hide a rule.
		{request: Request{Action: Block, Match: match(t, "iss=a,token.type=api")}, want: 1},
		{request: Request{Match: match(t, "iss=a,token.other=f"), Below: &Below{"n", 7}}, want: 1},
		{request: Request{Match: match(t, "iss=a,sid=s"), Below: &Below{"token.other", 7}}, want: 1},
	} {
		r := &testNode{Table: newTable(t, Policy{})}
		r.mustWrite(t, c.request, t0)
		if all, _ := listStanding(r.Table, t0+5000); len(all) != c.want {
			t.Errorf("EachStanding after %+v lists %d rules, want %d", c.request, len(all), c.want)
		}
	}
}

// A threshold whose match has a claim that only nodes write is their bookkeeping, and so is not a Standing rule.
func TestBookkeepingRecordsAreNotStandingRules(t *testing.T) {
	for _, name := range []string{tokenTimes, tokenAmbiguousTimes, tokenNoKID, tokenFamily} {
		if isStanding(&Shape{Names: []string{"iss", name}, Compared: "n"}, ClassBelow) {
			t.Errorf("isStanding(threshold on a match with %s) = true, want false", name)
		}
	}
}

// Lifting a block, a denied signing key or a threshold takes back only the writes so far: the token becomes Active, and
// is Revoked once the rule is written again. That holds whether the rule is named by its fingerprints or by its match,
// and also after another fingerprint key has become the primary one.
func TestLiftingStandingRuleUndoesOnlyEarlierWrites(t *testing.T) {
	for _, c := range []struct{ do, undo Request }{
		{do: Request{Action: Block, Match: match(t, "iss=a,sub=7")}, undo: Request{Action: Unblock}},
		{do: Request{Match: match(t, "iss=a,header.kid=k")}, undo: Request{Action: Withdraw}},
		{
			do:   Request{Match: match(t, "iss=a,sub=7"), Below: &Below{"ver", 70}},
			undo: Request{Action: Withdraw, Below: &Below{"ver", NoThreshold}},
		},
	} {
		// The undo names the rule either by its fingerprints ("records") or by its match ("name").
		for _, how := range []string{"by records", "by records of the old key", "by name under the new key"} {
			t.Run(fmt.Sprint(c.do.Match.Names(), c.undo.Action, how), func(t *testing.T) {
				r := &testNode{Table: newTable(t, Policy{})}
				// Each of the three rules revokes this token.
				login := token(t, t0, map[string]any{"iss": "a", "sub": 7, "ver": 7})
				login.SetHeaderKID("k")

				// Make the rule, and then change the primary key if the case asks for it.
				r.mustWrite(t, c.do, t0)
				before, records := listStanding(r.Table, t0)
				if how != "by records" {
					ring, _ := r.Ring().Add(Key{9}) // any key other than testKey
					ring, _ = ring.Use(Key{9}.ID())
					if err := r.SetRing(ring, t0); err != nil {
						t.Fatalf("SetRing: %v", err)
					}
				}
				wantStatus(t, "before", r.Check(login, t0), Revoked)

				// Lift the rule.
				undo := c.undo
				undo.Records = records
				if how == "by name under the new key" {
					undo.Records = nil
					undo.Match = c.do.Match
				}
				r.mustWrite(t, undo, t0+1)
				wantStatus(t, "taken back", r.Check(login, t0+1), Active)

				// It is no longer listed. If it was lifted under the other key, it may be listed, but is overruled.
				for _, s := range before {
					_, ok := r.Standing(s.Fingerprint, t0+1)
					if ok && (undo.Records != nil || !r.Overruled(s, c.do.Match, t0+1)) {
						t.Errorf("Standing(%+v) still finds the lifted rule, want it gone or overruled", s)
					}
				}

				// Make the rule again.
				r.mustWrite(t, c.do, t0+2)
				wantStatus(t, "made again", r.Check(login, t0+2), Revoked)
				if again, _ := listStanding(r.Table, t0+2); len(again) < len(before) {
					t.Errorf("EachStanding lists %+v, want at least %d rules as before", again, len(before))
				}
			})
		}
	}
}
