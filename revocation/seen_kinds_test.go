package revocation

import (
	"fmt"
	"strings"
	"testing"
)

// After two kinds of tokens were seen, a logout warns if it may miss the user's tokens of the second kind, and says
// why. Tokens of services and expired tokens cause no warning. A peer that got a report and a restarted node say the
// same.
func TestSurvivorsWarnsOfTokenKindsThatALogoutMisses(t *testing.T) {
	const ann = `"sub":"7"`
	for name, c := range map[string]struct {
		first  string // further claims of the first token, which is ann's
		second string // the claims of the second token
		match  string // the match of the logout; default sub=7
		within string // the scope of the caller's credential
		want   string // a part of the expected warning; empty: no warning
	}{
		"one kind":             {second: `"sub":8,"role":"admin"`},
		"renamed claim":        {second: `"user_id":8`},
		"before sub":           {second: `"account":{"id":7}`, want: "name no user in sub"},
		"before sub, obscure":  {second: `"data":{"n":7},"scope":"read"`, want: "name no user in sub"},
		"before sub, a client": {second: `"memberNo":7,"azp":"web"`, want: "name no user in sub"},
		"user in jti":          {second: `"jti":"7","role":"admin"`, want: "name no user in sub"},
		"user in iss":          {second: `"iss":"7","scope":"read"`, want: "name no user in sub"},
		"name and client":      {second: `"name":"ann","client_id":"web"`, want: "name no user in sub"},
		"lookup by id":         {second: `"jti":"7"`},
		"machine by role":      {second: `"role":"service"`},
		"service in sub":       {second: `"sub":"service:billing"`},
		"expired":              {second: fmt.Sprintf(`"account":7,"exp":%d`, t0/1000-1)},
		"another format":       {first: `,"sid":"s"`, second: `"sub":"a@b","sid":"s"`, want: "by an e-mail address"},
		"another id":           {first: `,"uid":9`, second: `"uid":9`, want: "in uid"},
		"stated claim":         {first: `,"uid":7`, second: ann, match: "uid=7", want: "name no user in uid"},
		"bare refresh token":   {second: `"type":"refresh","jti":"r"`, want: "some refresh tokens name no user"},
		"machine":              {second: `"client_id":"cron","scope":"read"`},
		"machine by name":      {second: `"service":"billing"`},
		"machine by scope":     {second: `"scope":"read","jti":"j"`},
		"machine in sub":       {second: `"sub":"cron@clients","azp":"cron"`},
		"fast clock":           {second: fmt.Sprintf(`"sub":"8","iat":%d`, t0/1000+30), want: "dated ahead"},
		"rounded iat":          {second: fmt.Sprintf(`"sub":"8","iat":%d`, t0/1000+1)},
		"tenant asked for":     {first: `,"tid":"t"`, second: ann, match: "sub=7,tenant_id=t"},
		"tenant of the credential": {
			first: `,"tid":"t"`, second: ann, match: "sub=7,tenant_id=t", within: "tenant_id=t", want: "lack tenant_id",
		},
		"other token without session": {first: `,"sid":"s"`, second: ann, match: "sid=s"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newTable(t, Policy{Together: true}).Policy()
			seen := NewSeen()
			seen.Add(p, claims(t, datedPayload(ann+c.first)), t0)
			seen.Add(p, claims(t, datedPayload(c.second)), t0)

			// Pass on what was seen, by a report and by a restart.
			peer, restarted := NewSeen(), NewSeen()
			peer.Merge(p, seen.Report(), t0)
			urgent := seen.Urgent()
			stored, _ := seen.Marshal()
			if c.want != "" && !urgent {
				t.Error("Urgent() = false after a second kind, want true")
			}
			if seen.Urgent() {
				t.Error("Urgent() = true after Marshal, want false")
			}
			restarted.Unmarshal(stored)

			if c.match == "" {
				c.match = "sub=7"
			}
			r := &Request{Match: match(t, c.match), Within: match(t, c.within)}
			for _, s := range []*Seen{seen, peer, restarted} {
				notes := s.Survivors(p, r, ClassIssuedBefore, t0)
				if (len(notes) == 0) != (c.want == "") || !strings.Contains(fmt.Sprint(notes), c.want) {
					t.Errorf("Survivors = %v, want %q", notes, c.want)
				}
				if notes := s.Survivors(p, r, ClassIssuedBefore, 2*defaultExp*1000-t0); notes != nil {
					t.Errorf("Survivors after the tokens have expired = %v, want nil", notes)
				}
			}

			// A report that comes back must change nothing, or nodes would pass it around forever.
			before := seen.Version()
			seen.Merge(p, peer.Report(), t0)
			if seen.Version() != before {
				t.Errorf("Version() after its own report came back = %d, want %d", seen.Version(), before)
			}
		})
	}
}

// Each issuer has its own users, so their id formats may differ. A logout warns only if its id fits none of the issuers
// that it covers.
func TestSurvivorsIgnoresIDFormatsOfOtherIssuers(t *testing.T) {
	p := newTable(t, Policy{Issuers: map[string]Settings{"a": {}, "b": {}}}).Policy()
	seen := NewSeen()
	for _, token := range []string{`"a","sub":"7"`, `"a","sub":"8"`, `"b","sub":"ann"`, `"b","sub":"bob"`} {
		seen.Add(p, claims(t, datedPayload(`"iss":`+token)), t0)
	}

	for m, warns := range map[string]bool{"sub=7": false, "sub=bob": false, "iss=b,sub=7": true, "sub=a@b": true} {
		if notes := seen.Survivors(p, &Request{Match: match(t, m)}, ClassIssuedBefore, t0); (notes != nil) != warns {
			t.Errorf("Survivors(%s) = %v, want a note: %v", m, notes, warns)
		}
	}
}

// The issuers of a user pool share their users, so a logout warns if another issuer of the pool has ids of another
// format.
func TestSurvivorsWarnsOfIDFormatsWithinAUserPool(t *testing.T) {
	pool := Settings{UserPool: "shop"}
	p := newTable(t, Policy{Issuers: map[string]Settings{"a": pool, "b": pool}}).Policy()
	seen := NewSeen()
	seen.Add(p, claims(t, datedPayload(`"iss":"a","sub":"7"`)), t0)
	seen.Add(p, claims(t, datedPayload(`"iss":"b","sub":"ann"`)), t0)
	seen.Add(p, claims(t, datedPayload(`"iss":"b","sub":"bob"`)), t0)
	if seen.Survivors(p, &Request{Match: match(t, "iss=a,sub=7")}, ClassIssuedBefore, t0) == nil {
		t.Error("Survivors(iss=a,sub=7) = nil, want a note")
	}
}

// Seen keeps at most maxSeenKinds kinds of tokens for an issuer, however many it is shown.
func TestSeenLimitsTheTokenKindsOfAnIssuer(t *testing.T) {
	p := newTable(t, Policy{Together: true}).Policy()
	seen := NewSeen()
	for i, name := range fallbacks[placeUser].early {
		for _, id := range []string{`7`, `"ann"`, `"a@b"`, `7,"sid":"s"`} {
			seen.Add(p, claims(t, datedPayload(fmt.Sprintf(`%q:%s,"exp":%d`, name, id, defaultExp+int64(i)*1000))), t0)
		}
	}
	if n := len(seen.issuers[""].Kinds); n != maxSeenKinds {
		t.Errorf("Seen has %d kinds, want %d", n, maxSeenKinds)
	}
}
