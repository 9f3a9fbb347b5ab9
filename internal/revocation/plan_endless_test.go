package revocation

import "testing"

// A request for an endless deny or cutoff outlasts every token lifetime, with its attachment, and peers accept it.
func TestEndlessRequestIsKeptForGood(t *testing.T) {
	late := t0 + 20*leapYear
	value := &Attachment{Name: "key", Value: "1", Group: "prefix", Usual: "1"}
	for name, r := range map[string]Request{
		"deny":                 {Match: match(t, "jti=j")},
		"deny with a value":    {Match: match(t, "jti=j"), Attachment: value},
		"cutoff":               {Match: match(t, "sub=ann")},
		"cutoff with a value":  {Match: match(t, "sub=ann"), IssuedBefore: t0, Attachment: value},
		"deny with a late end": {Match: match(t, "jti=j"), ExpiresAt: late + day},
	} {
		table := newTable(t, policyWithLifetime(day))
		r.Endless = true
		plan := writeValidated(t, table, r, t0)
		table.Sweep(late)
		for _, rev := range plan.Revocations {
			if _, ok := table.Get(table.Record(rev).Fingerprint, late); !ok {
				t.Errorf("%s: twenty years later the table lacks %+v, want it kept", name, rev)
			}
		}
		if got, want := Endless(plan.Main().ExpiresAt, t0), r.ExpiresAt == 0; got != want {
			t.Errorf("%s: Endless = %t, want %t", name, got, want)
		}
	}
}

// annsLogin returns a token that every rule of these tests matches, issued at iat.
func annsLogin(t *testing.T, iat int64) *Claims {
	c := token(t, iat, map[string]any{"iss": "i", "sub": "ann", "client_id": "app", "ver": 1})
	c.SetHeaderKID("k")
	return c
}

// A rule that is meant for later logins too has no end under any token lifetime, and what lifts it lasts as long.
func TestStandingRulesLastUntilLifted(t *testing.T) {
	late := t0 + 20*leapYear
	user, key, app := match(t, "sub=ann"), match(t, "iss=i,header.kid=k"), match(t, "client_id=app")
	for name, pair := range map[string][2]Request{
		"ban": {{Match: user, Action: Block}, {Match: user, Action: Unblock}},
		"key": {{Match: key}, {Match: key, Action: Withdraw}},
		"minimum version of an app": {
			{Match: app, Below: &Below{"ver", 2}}, {Match: app, Action: Withdraw, Below: &Below{"ver", NoThreshold}},
		},
	} {
		for _, lift := range []string{"never", "by match", "by record"} {
			table := newTable(t, policyWithLifetime(day))
			rule := writeValidated(t, table, pair[0], t0)
			want := Active
			switch r := pair[1]; lift {
			case "never":
				want = Revoked
			case "by record":
				r.Match, r.Records = Match{}, []Fingerprint{table.Record(rule.Main()).Fingerprint}
				fallthrough
			default:
				writeValidated(t, table, r, t0+minute)
			}

			// Twenty years later a journal has the rule's records again.
			table.Sweep(late)
			what := name + ", lifted " + lift
			wantStatus(t, what, table.Check(annsLogin(t, late), late), want)
			for _, rev := range rule.Revocations {
				putRevocation(t, table, rev, late)
			}
			wantStatus(t, what+", after a replay", table.Check(annsLogin(t, late), late), want)
		}
	}
}

// Endless rules do not make the records of other writes last longer.
func TestOnlyEndlessRulesAreKeptLong(t *testing.T) {
	table := newTable(t, policyWithLifetime(day))
	writeValidated(t, table, Request{Match: match(t, "sub=ann"), Action: Block}, t0)

	bob := match(t, "sub=bob")
	for _, r := range []Request{
		{Match: bob},
		{Match: bob, Action: Block, ExpiresAt: t0 + hour},
		{Match: bob, Action: Unblock},
		{Match: bob, Below: &Below{"ver", 2}},
		{Match: bob, Action: Withdraw, Below: &Below{"ver", NoThreshold}},
	} {
		for _, rev := range writeValidated(t, table, r, t0).Revocations {
			if rec := table.Record(rev); rec.Flags&flagLong != 0 || int64(rec.RetainUntil())*1000 > t0+401*day {
				t.Errorf("Plan(%+v) has %+v, want no record that is long or kept beyond 400 days", r, rec)
			}
		}
	}
}
