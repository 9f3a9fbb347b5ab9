package revocation

import (
	"fmt"
	"strings"
	"testing"
)

// twoKindsCase describes two tokens that a node sees, and a logout of the first one's user, whose sub is 7.
type twoKindsCase struct {
	first  string // the claims of the first token besides sub, each after a comma
	second string // the claims of the second token
	match  string // the match of the logout; default sub=7
	within string // the scope of the caller's credential
	want   string // a part of the expected warning; empty: no warning
}

// statsOfBoth returns a TokenStats that has seen the two tokens of c at t0. Unless c says otherwise, they expire an
// hour later.
func (c twoKindsCase) statsOfBoth(t *testing.T, p *Policy) *TokenStats {
	t.Helper()
	stats := NewTokenStats()
	stats.Add(p, claims(t, datedPayload(`"sub":"7"`+c.first)), 0, t0)
	stats.Add(p, claims(t, datedPayload(c.second)), 0, t0)
	return stats
}

// twoKindsCases returns the cases by name. In them, the claim tid stands in for tenant_id, and uid for sub.
func twoKindsCases() map[string]twoKindsCase {
	const ann = `"sub":"7"`
	return map[string]twoKindsCase{
		// No warning: the logout would find a user in the second token too.
		"another user in sub":       {second: `"sub":8,"role":"admin"`},
		"user_id stands in for sub": {second: `"user_id":8`},
		"iat is only rounded up":    {second: fmt.Sprintf(`"sub":"8","iat":%d`, t0/1000+1)},

		// No warning: the second token is not a person's, or is not in use.
		"nothing but a jti":   {second: `"jti":"7"`},
		"service by its role": {second: `"role":"service"`},
		"service by its sub":  {second: `"sub":"service:billing"`},
		"client with a scope": {second: `"client_id":"cron","scope":"read"`},
		"claim named service": {second: `"service":"billing"`},
		"only scope and jti":  {second: `"scope":"read","jti":"j"`},
		"sub is the client":   {second: `"sub":"cron@clients","azp":"cron"`},
		"expired token":       {second: fmt.Sprintf(`"account":7,"exp":%d`, t0/1000-1)},

		// No warning: the caller chose a tenant or a session, so tokens without one are not meant.
		"logout within a tenant": {first: `,"tid":"t"`, second: ann, match: "sub=7,tenant_id=t"},
		"logout of a session":    {first: `,"sid":"s"`, second: ann, match: "sid=s"},

		// A warning: the second token may be a person's, but lacks the claim that the logout matches.
		"user in an object":        {second: `"account":{"id":7}`, want: "name no user in sub"},
		"unknown claim and scope":  {second: `"data":{"n":7},"scope":"read"`, want: "name no user in sub"},
		"unknown claim and client": {second: `"memberNo":7,"azp":"web"`, want: "name no user in sub"},
		"user may be in jti":       {second: `"jti":"7","role":"admin"`, want: "name no user in sub"},
		"user may be in iss":       {second: `"iss":"7","scope":"read"`, want: "name no user in sub"},
		"name and client":          {second: `"name":"ann","client_id":"web"`, want: "name no user in sub"},
		"logout by uid":            {first: `,"uid":7`, second: ann, match: "uid=7", want: "name no user in uid"},
		"bare refresh token":       {second: `"type":"refresh","jti":"r"`, want: "some refresh tokens name no user"},

		// A warning: the second token names a user, but the logout may still miss it.
		"id of another format": {second: `"email":"a@b"`, want: "by an e-mail address"},
		"another id in uid":    {first: `,"uid":9`, second: `"uid":9`, want: "in uid"},
		"iat 30 s ahead":       {second: fmt.Sprintf(`"sub":"8","iat":%d`, t0/1000+30), want: "dated ahead"},
		"credential limited to a tenant that the token lacks": {
			first: `,"tid":"t"`, second: ann, match: "sub=7,tenant_id=t", within: "tenant_id=t", want: "lack tenant_id",
		},
	}
}

// After two kinds of tokens were seen, a logout warns if it may miss the user's tokens of the second kind, and says
// why. It does so on the node that saw them, on a peer that got its report, and after a restart.
func TestSurvivorsWarnsOfTokenKindsThatALogoutMisses(t *testing.T) {
	p := validPolicy(t, Policy{Together: true})
	for name, c := range twoKindsCases() {
		t.Run(name, func(t *testing.T) {
			stats, peer, restarted := c.statsOfBoth(t, p), NewTokenStats(), NewTokenStats()
			peer.Merge(p, stats.Report(), t0)
			stored, _ := stats.Marshal()
			restarted.Unmarshal(stored)

			if c.match == "" {
				c.match = "sub=7"
			}
			r := &Request{Match: match(t, c.match), Within: match(t, c.within)}
			for node, s := range map[string]*TokenStats{"original": stats, "peer": peer, "restarted": restarted} {
				notes := s.Survivors(p, r, ClassIssuedBefore, t0)
				if (len(notes) == 0) != (c.want == "") || !strings.Contains(fmt.Sprint(notes), c.want) {
					t.Errorf("%s node: Survivors = %v, want %q", node, notes, c.want)
				}
				// The tokens expire an hour after t0. Another hour later, they are no reason to warn.
				if notes := s.Survivors(p, r, ClassIssuedBefore, t0+2*hour); notes != nil {
					t.Errorf("%s node: Survivors after the tokens have expired = %v, want nil", node, notes)
				}
			}
		})
	}
}

// A second kind of token that a logout may miss makes TokenStats urgent to save, so that a restart does not forget it.
// Saving ends the urgency.
func TestNewTokenKindIsUrgentUntilSaved(t *testing.T) {
	p := validPolicy(t, Policy{Together: true})
	for name, c := range twoKindsCases() {
		stats := c.statsOfBoth(t, p)
		if logoutWarns := c.want != ""; logoutWarns && !stats.Urgent() {
			t.Errorf("%s: Urgent() = false after a second kind, want true", name)
		}
		stats.Marshal()
		if stats.Urgent() {
			t.Errorf("%s: Urgent() = true after Marshal, want false", name)
		}
	}
}

// A node's report that comes back from a peer does not change its Version. Nodes would otherwise pass it around
// forever.
func TestOwnReportComingBackChangesNothing(t *testing.T) {
	p := validPolicy(t, Policy{Together: true})
	for name, c := range twoKindsCases() {
		stats, peer := c.statsOfBoth(t, p), NewTokenStats()
		peer.Merge(p, stats.Report(), t0)

		before := stats.Version()
		stats.Merge(p, peer.Report(), t0)
		if stats.Version() != before {
			t.Errorf("%s: Version() after its own report came back = %d, want %d", name, stats.Version(), before)
		}
	}
}

// Each issuer has its own users, so their id formats may differ. A logout warns only if its id fits none of the issuers
// that it covers.
func TestSurvivorsIgnoresIDFormatsOfOtherIssuers(t *testing.T) {
	p := newTable(t, Policy{Issuers: map[string]Settings{"a": {}, "b": {}}}).Policy()
	stats := NewTokenStats()
	// The users of the issuer a are numbers, and those of b are names.
	for _, token := range []string{`"a","sub":"7"`, `"a","sub":"8"`, `"b","sub":"ann"`, `"b","sub":"bob"`} {
		stats.Add(p, claims(t, datedPayload(`"iss":`+token)), 0, t0)
	}

	for m, warns := range map[string]bool{
		"sub=7":       false, // fits a
		"sub=bob":     false, // fits b
		"iss=b,sub=7": true,  // a number, but for b only
		"sub=a@b":     true,  // an e-mail address fits neither
	} {
		if notes := stats.Survivors(p, &Request{Match: match(t, m)}, ClassIssuedBefore, t0); (notes != nil) != warns {
			t.Errorf("Survivors(%s) = %v, want a note: %v", m, notes, warns)
		}
	}
}

// The issuers of a user pool share their users, so a logout warns if another issuer of the pool has ids of another
// format.
func TestSurvivorsWarnsOfIDFormatsWithinAUserPool(t *testing.T) {
	pool := Settings{UserPool: "shop"}
	p := newTable(t, Policy{Issuers: map[string]Settings{"a": pool, "b": pool}}).Policy()
	stats := NewTokenStats()
	stats.Add(p, claims(t, datedPayload(`"iss":"a","sub":"7"`)), 0, t0)
	stats.Add(p, claims(t, datedPayload(`"iss":"b","sub":"ann"`)), 0, t0)
	stats.Add(p, claims(t, datedPayload(`"iss":"b","sub":"bob"`)), 0, t0)
	if stats.Survivors(p, &Request{Match: match(t, "iss=a,sub=7")}, ClassIssuedBefore, t0) == nil {
		t.Error("Survivors(iss=a,sub=7) = nil, want a note")
	}
}

// TokenStats keeps at most maxTokenKinds kinds of tokens for an issuer, however many it is shown.
func TestTokenStatsLimitTheKindsOfAnIssuer(t *testing.T) {
	p := newTable(t, Policy{Together: true}).Policy()
	stats := NewTokenStats()
	// Each claim that can stand in for sub yields four kinds: three formats of the id, and one with a session. Later
	// tokens expire later, so that they replace earlier kinds.
	for i, name := range fallbacks[placeUser].early {
		for _, id := range []string{`7`, `"ann"`, `"a@b"`, `7,"sid":"s"`} {
			payload := datedPayload(fmt.Sprintf(`%q:%s,"exp":%d`, name, id, defaultExp+int64(i)*1000))
			stats.Add(p, claims(t, payload), 0, t0)
		}
	}
	// With Together, all tokens count for the issuer "".
	if n := len(stats.issuers[""].Kinds); n != maxTokenKinds {
		t.Errorf("TokenStats has %d kinds, want %d", n, maxTokenKinds)
	}
}
