package revocation

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// applyRequest plans a request and stores all its revocations in the table, as a node does.
func applyRequest(t testing.TB, table *Table, r Request, now int64) Plan {
	t.Helper()
	plan, err := table.Plan(r, bothClocks(now))
	if err != nil {
		t.Fatalf("Plan: %v", err)
	}
	for _, rev := range plan.Revocations {
		putRevocation(t, table, rev, now)
	}
	return plan
}

// The policies that many tests share.
var (
	// oneDomainPolicy treats all issuers as one, like a node without an issuers file. It accepts tokens up to the age
	// of 90 days.
	oneDomainPolicy = Policy{Together: true, Default: Settings{MaxTokenLifetime: 90 * 24 * time.Hour, AgesOut: true}}
	// listedPolicy keeps issuers apart, like a node with an issuers file. It lists two by name, one for tokens without
	// iss, and a pattern. All have the default lifetime of 24 h, and accept tokens with only one of iat and exp.
	listedPolicy = Policy{Issuers: map[string]Settings{
		"https://id.example":           {OneDate: true},
		"https://shop.example":         {OneDate: true},
		"":                             {OneDate: true},
		"https://login.example/*/v2.0": {OneDate: true},
	}}
	// entraPolicy is for Microsoft Entra ID, which names the user in oid and backdates iat by five minutes.
	entraPolicy = Policy{Together: true, Default: Settings{
		MaxTokenLifetime: 24 * time.Hour, AgesOut: true, UserClaim: "oid", Backdated: 5 * time.Minute,
	}}
)

// checkInput says whether the caller of a check passes the whole token or only its payload.
type checkInput string

const (
	rawToken    checkInput = "raw token" // the check also knows the key id and the hash of the token
	payloadOnly checkInput = "payload"
)

// claimsFrom returns the claims that a check has for a payload, depending on what the caller has passed.
func claimsFrom(t testing.TB, input checkInput, payload string) *Claims {
	c := claims(t, payload)
	if input == rawToken {
		c.SetHeaderKID("")
		c.SetSigningInput(sha256.Sum256([]byte(payload)))
	}
	return c
}

// The iat and exp that datedPayload adds, in Unix seconds: one minute before t0, and one hour after it.
const defaultIAT, defaultExp = t0/1000 - 60, t0/1000 + 3600

// datedPayload wraps JSON members in braces, and adds iat and exp unless they are among the members. To leave one out,
// give it the value none, which becomes null.
func datedPayload(members string) string {
	for _, member := range []string{fmt.Sprintf(`"iat":%d`, defaultIAT), fmt.Sprintf(`"exp":%d`, defaultExp)} {
		if !strings.Contains(members, member[:len(`"iat":`)]) {
			members += "," + member
		}
	}
	members = strings.NewReplacer(`none`, `null`).Replace(members)
	return "{" + members + "}"
}

// optString returns s as a Value, or the missing Value if s is empty.
func optString(s string) Value {
	if s == "" {
		return Value{}
	}
	return String(s)
}

// revokeWho revokes at t0 the tokens that who selects, under the policy of the table.
func revokeWho(t *testing.T, table *Table, who Who) {
	t.Helper()
	place, err := table.Policy().Find(who)
	if err != nil {
		t.Fatalf("Find(%+v): %v", who, err)
	}
	applyRequest(t, table, Request{Match: place.Match, Also: place.Also}, t0)
}

// A revocation by user, session, client or tenant matches the tokens with that id, in whichever claim and equivalent
// form they have it, and no other tokens.
func TestRevocationByRoleFindsAnyClaim(t *testing.T) {
	idIssuer, withoutIssuer := String("https://id.example"), String("")
	for _, c := range []struct {
		policy Policy
		who    Who
		tokens map[string]Status // the members of a payload, and its verdict after the revocation
	}{
		// The user is found in sub or in any fallback claim, as a string or a number.
		{oneDomainPolicy, Who{User: optString("1")}, map[string]Status{
			`"sub":"1"`:                             Revoked,
			`"sub":1`:                               Revoked,
			`"iss":"https://any.example","sub":"1"`: Revoked,
			`"user_id":1`:                           Revoked,
			`"userId":1`:                            Revoked,
			`"id":"1"`:                              Revoked,
			`"iss":null,"uid":1`:                    Revoked,
			`"user":{"id":1}`:                       Revoked,
			`"user":{"_id":"1"}`:                    Revoked,
			`"nameid":"1"`:                          Revoked,
			`"username":"1"`:                        Revoked,
			`"email":"1"`:                           Revoked,
			`"http://schemas.xmlsoap.org/ws/2005/05/identity/claims/nameidentifier":"1"`: Revoked,
			// An empty sub yields to a fallback claim. Otherwise sub wins, and user_id wins over id.
			`"sub":"","id":1`:    Revoked,
			`"id":1,"sub":""`:    Revoked,
			`"sub":"ann","id":1`: Active,
			`"id":1,"sub":"ann"`: Active,
			`"user_id":2,"id":1`: Active,
			`"id":1,"user_id":2`: Active,
			// "01" and true are not the id 1, but 1.0 is.
			`"sub":"01"`: Active,
			`"sub":true`: Active,
			`"sub":1.0`:  Revoked,
		}},
		// Conversion between strings and other types is exact, also for 2^53+1, which no float64 can hold.
		{oneDomainPolicy, Who{User: optString("0042")}, map[string]Status{
			`"sub":42`:     Active,
			`"sub":"0042"`: Revoked,
		}},
		{oneDomainPolicy, Who{User: optString("true")}, map[string]Status{`"sub":true`: Active}},
		{oneDomainPolicy, Who{User: optString("9007199254740993")}, map[string]Status{
			`"sub":9007199254740993`: Revoked,
			`"sub":9007199254740992`: Active,
		}},
		// A UUID matches in either case, and a name in either Unicode normal form. Other ids are case-sensitive.
		{oneDomainPolicy, Who{User: optString("a3bb189e-8bf9-3888-9912-ace4e6543002")}, map[string]Status{
			`"sub":"A3BB189E-8BF9-3888-9912-ACE4E6543002"`: Revoked,
		}},
		{oneDomainPolicy, Who{User: optString("Zoe\u0308")}, map[string]Status{
			`"sub":"Zo\u00eb"`:  Revoked,
			`"sub":"Zoe\u0308"`: Revoked,
			`"sub":"Zoe"`:       Active,
		}},
		{oneDomainPolicy, Who{User: optString("zo\u00eb")}, map[string]Status{
			`"sub":"zo\u00eb"`:       Revoked,
			`"username":"zoe\u0308"`: Revoked,
		}},
		{oneDomainPolicy, Who{User: optString("ann@x.example")}, map[string]Status{
			`"sub":"Ann@x.example"`:   Active,
			`"email":"ann@x.example"`: Revoked,
		}},
		// Clients, tenants and sessions have fallback claims too. client_id wins over azp, and tid over org_id.
		{oneDomainPolicy, Who{Client: optString("shop")}, map[string]Status{
			`"azp":"shop"`:                   Revoked,
			`"azp":"shop","client_id":"web"`: Active,
			`"appid":"shop"`:                 Revoked,
		}},
		{oneDomainPolicy, Who{Tenant: optString("t1")}, map[string]Status{
			`"org_id":"t1"`:            Revoked,
			`"tid":"t1"`:               Revoked,
			`"o":{"id":"t1"}`:          Revoked,
			`"tid":"t2","org_id":"t1"`: Active,
		}},
		{oneDomainPolicy, Who{Session: optString("s1")}, map[string]Status{
			// A session is revoked by a deny, which also hits a token that is issued after the revocation.
			fmt.Sprintf(`"session_id":"s1","iat":%d`, defaultExp-10): Revoked,
			`"session_id":"s2"`: Active,
		}},
		// A token must have all the ids that were given.
		{oneDomainPolicy, Who{User: optString("1"), Tenant: optString("t1")}, map[string]Status{
			`"id":1,"tid":"t1"`: Revoked,
			`"id":1`:            Active,
			`"id":1,"tid":"t2"`: Active,
		}},
		// entraPolicy names the user in oid, so sub does not count. Its issuer backdates iat by 300 s.
		{entraPolicy, Who{User: optString("u")}, map[string]Status{
			fmt.Sprintf(`"oid":"u","sub":"p","iat":%d`, defaultIAT-300): Revoked,
			`"sub":"u"`: Active,
		}},
		// listedPolicy keeps issuers apart. "" selects the tokens without iss, and a name only those with that iss.
		{listedPolicy, Who{Issuer: withoutIssuer, User: optString("1")}, map[string]Status{
			`"user_id":1`:                        Revoked,
			`"iss":null,"user_id":1`:             Revoked,
			`"iss":"","user_id":1`:               Revoked,
			`"iss":"https://id.example","sub":1`: Active,
		}},
		{listedPolicy, Who{Issuer: idIssuer, User: optString("1")}, map[string]Status{
			`"iss":"https://id.example","sub":1`:  Revoked,
			`"sub":1`:                             Active,
			`"iss":"https://id.example/","sub":1`: Active,
		}},
		// Without an issuer, the user is revoked at all of them.
		{listedPolicy, Who{User: optString("1")}, map[string]Status{
			`"iss":"https://id.example","sub":1`: Revoked,
			`"user_id":1`:                        Revoked,
		}},
		// A trailing slash in the request is corrected to the configured issuer.
		{listedPolicy, Who{Issuer: String("https://id.example/"), User: optString("1")}, map[string]Status{
			`"iss":"https://id.example","sub":1`: Revoked,
		}},
		// Two issuers that match the same configured pattern are still kept apart.
		{listedPolicy, Who{Issuer: String("https://login.example/a/v2.0"), User: optString("1")}, map[string]Status{
			`"iss":"https://login.example/a/v2.0","sub":1`: Revoked,
			`"iss":"https://login.example/b/v2.0","sub":1`: Active,
		}},
	} {
		table := newTable(t, c.policy)
		revokeWho(t, table, c.who)

		for payload, want := range c.tokens {
			for _, input := range []checkInput{rawToken, payloadOnly} {
				if v := checkAllWays(t, table, claimsFrom(t, input, datedPayload(payload)), t0); v.Status != want {
					t.Errorf("after revoking %+v, Check(%s, by %s) = %s (%s), want %s",
						c.who, payload, input, v.Status, v.Cause, want)
				}
			}
		}
	}
}

// A match that is written with a claim name, instead of a role such as "the user", compares the value of that claim.
func TestExplicitMatchComparesNamedClaim(t *testing.T) {
	// Each revoked match maps to tokens and their verdicts. In a match, ":=" gives an integer and "=" a string.
	for text, tokens := range map[string]map[string]Status{
		// id is compared although sub names the user, and the integer 1 also matches the string "1".
		"id:=1":  {`"sub":"ann","id":1`: Revoked, `"sub":"ann","id":"1"`: Revoked},
		"sub:=1": {`"sub":"1"`: Revoked},
		// oid often names a user, but does not stand in for sub.
		"sub=u": {`"oid":"u","sub":"p"`: Active},
		// A token without the claim does not match. An object that contains x may mean x.
		"department=x": {`"sub":"ann"`: Active, `"department":{"name":"x"}`: Unknown},
	} {
		table := newTable(t, oneDomainPolicy)
		applyRequest(t, table, Request{Match: match(t, text)}, t0)
		for payload, want := range tokens {
			wantStatus(t, text+" "+payload, checkAllWays(t, table, claims(t, datedPayload(payload)), t0), want)
		}
	}
}

// A token without jti is revoked by its hash, and for checks that have only the payload, by its user and times. Such a
// check cannot tell it from another token with the same user and times. Without a user, equal times give Unknown.
func TestRevokingTokenWithoutJTI(t *testing.T) {
	times := fmt.Sprintf(`"iat":%d,"exp":%d`, defaultIAT, defaultExp)
	type verdicts map[checkInput]Status

	t.Run("other tokens are told apart as far as the check can", func(t *testing.T) {
		for _, c := range []struct {
			token string   // the token that is revoked
			other string   // the token that is checked afterwards
			want  verdicts // the verdicts for other
		}{
			// For comparison: tokens with a jti are told apart by it.
			{`"jti":"a"`, `"jti":"b"`, verdicts{rawToken: Active, payloadOnly: Active}},
			// The same token is revoked. One with another user, iat or exp is not.
			{`"sub":1,` + times, `"sub":1,` + times, verdicts{rawToken: Revoked, payloadOnly: Revoked}},
			{`"sub":1,` + times, `"sub":2,` + times, verdicts{rawToken: Active, payloadOnly: Active}},
			{
				`"sub":1,` + times, fmt.Sprintf(`"sub":1,"iat":%d,"exp":%d`, defaultIAT+1, defaultExp),
				verdicts{rawToken: Active, payloadOnly: Active},
			},
			{
				`"sub":1,` + times, fmt.Sprintf(`"sub":1,"iat":%d,"exp":%d`, defaultIAT, defaultExp+1),
				verdicts{rawToken: Active, payloadOnly: Active},
			},
			// Only the hash tells apart two tokens with the same user and times.
			{`"sub":1,` + times, `"sub":1,"aud":"b",` + times, verdicts{rawToken: Active, payloadOnly: Revoked}},
			// The revoked token has no user. Equal times then give Unknown, unless the checked token has a user.
			{`"aud":"a",` + times, `"aud":"b",` + times, verdicts{rawToken: Active, payloadOnly: Unknown}},
			{`"aud":"a",` + times, `"sub":"b",` + times, verdicts{rawToken: Active, payloadOnly: Active}},
			// One of iat and exp is enough (none leaves a claim out), and iat may have a fraction.
			{`"sub":1,"iat":none`, `"sub":1,"iat":none`, verdicts{rawToken: Revoked, payloadOnly: Revoked}},
			{`"sub":1,"exp":none`, `"sub":1,"exp":none`, verdicts{rawToken: Revoked, payloadOnly: Revoked}},
			{
				fmt.Sprintf(`"sub":1,"iat":%d.5`, defaultIAT), fmt.Sprintf(`"sub":2,"iat":%d.5`, defaultIAT),
				verdicts{rawToken: Active, payloadOnly: Active},
			},
			// An empty jti counts as none.
			{
				`"sub":1,"jti":"",` + times, `"sub":1,"jti":"",` + times,
				verdicts{rawToken: Revoked, payloadOnly: Revoked},
			},
		} {
			for name, p := range map[string]Policy{"issuers as one": oneDomainPolicy, "issuers apart": listedPolicy} {
				table := newTable(t, p)
				place, err := table.Policy().Token(claimsFrom(t, rawToken, datedPayload(c.token)))
				if err != nil {
					t.Fatalf("Token: %v", err)
				}
				applyRequest(t, table, Request{Match: place.Match, Also: place.Also, ExpiresAt: defaultExp * 1000}, t0)

				revoked := claimsFrom(t, rawToken, datedPayload(c.token))
				wantStatus(t, name+": the token "+c.token, checkAllWays(t, table, revoked, t0), Revoked)
				for input, want := range c.want {
					if v := checkAllWays(t, table, claimsFrom(t, input, datedPayload(c.other)), t0); v.Status != want {
						t.Errorf("%s: after revoking %s, Check(%s, by %s) = %s, want %s",
							name, c.token, c.other, input, v.Status, want)
					}
				}
			}
		}
	})

	// Without jti and times, the next login would get the same token.
	t.Run("a token that also lacks iat and exp cannot be revoked by itself", func(t *testing.T) {
		_, err := newTable(t, oneDomainPolicy).Policy().Token(claimsFrom(t, rawToken, `{"sub":1}`))
		wantFieldError(t, err, "token", "not_allowed")
	})
}

// "Log out everywhere else" exempts the caller's token, whichever ids it has, and revokes the user's other tokens.
func TestCutoffExemptsOnlyTheKeptToken(t *testing.T) {
	// Each of these is a token of user 1, who logs out everywhere else.
	for _, exempt := range []string{
		`"sub":"1"`, `"sub":1`, `"user_id":1`, `"id":1,"jti":"a"`, `"sub":"1","session_id":"s"`, `"sub":"1","sid":7`,
	} {
		for name, p := range map[string]Policy{"issuers as one": oneDomainPolicy, "issuers apart": listedPolicy} {
			// Revoke user 1, with an exemption for one token.
			table := newTable(t, p)
			policy := table.Policy()
			keep, err := policy.Keep(claimsFrom(t, rawToken, datedPayload(exempt)))
			if err != nil {
				t.Fatalf("Keep: %v", err)
			}
			who := Who{User: String("1")}
			if !policy.Together {
				who.Issuer = String("") // selects tokens without iss, like all those here
			}
			place, _ := policy.Find(who)
			applyRequest(t, table, Request{Match: place.Match, Also: place.Also, Keep: keep}, t0)

			for _, input := range []checkInput{rawToken, payloadOnly} {
				v := checkAllWays(t, table, claimsFrom(t, input, datedPayload(exempt)), t0)
				wantStatus(t, name+": the exempt token "+exempt, v, Active)

				// The user's other tokens differ from the exempt one in a time, the jti or the session.
				for _, other := range []string{
					fmt.Sprintf(`"sub":1,"iat":%d`, defaultIAT-1),
					`"sub":"1","jti":"b"`,
					fmt.Sprintf(`"user_id":1,"sid":"other","exp":%d`, defaultExp+1),
				} {
					v := checkAllWays(t, table, claimsFrom(t, input, datedPayload(other)), t0)
					wantStatus(t, name+": with "+exempt+" exempt, the token "+other, v, Revoked)
				}
			}
		}
	}
}

// After an issuer's signing key is revoked, a check that does not know the key id cannot accept the older tokens of
// that issuer, because any of them may have that key. Later tokens and other issuers are not affected.
func TestCheckWithoutKeyIDIsUnknownAfterKeyRevocation(t *testing.T) {
	const unknownKID = "-" // the check is not told the key id; "" is a token without one

	// Revoke the key k1 of one issuer at t0. Tokens are issued before that, unless they have the iat in later.
	later := fmt.Sprintf(`,"iat":%d`, t0/1000+30)
	table := newTable(t, listedPolicy)
	applyRequest(t, table, Request{Match: match(t, "iss=https://id.example,header.kid=k1")}, t0)
	const ofIssuer = `"iss":"https://id.example","sub":"x"`
	for _, c := range []struct {
		payload, kid string
		want         Status
	}{
		{ofIssuer, "k1", Revoked},
		{ofIssuer, "k2", Active},
		{ofIssuer, "", Active},
		{ofIssuer, unknownKID, Unknown},
		{ofIssuer + later, unknownKID, Active},
		{ofIssuer + later, "k1", Revoked},
		{`"iss":"https://shop.example","sub":"x"`, unknownKID, Active},
		{`"sub":"x"`, unknownKID, Active},
	} {
		token := claims(t, datedPayload(c.payload))
		if c.kid != unknownKID {
			token.SetHeaderKID(c.kid)
		}
		if got := checkAllWays(t, table, token, t0+minute).Status; got != c.want {
			t.Errorf("Check(%s, key id %q) = %s, want %s", c.payload, c.kid, got, c.want)
		}
	}
}

// If a signing key is revoked without naming an issuer, a check that does not know the key id stays Active. Such a
// revocation is stored as a single record, without the second one that makes these checks Unknown. An earlier release
// stored all keys that way.
func TestKeyRevocationWithoutIssuerLeavesChecksWithoutKeyIDActive(t *testing.T) {
	table := newTable(t, listedPolicy)
	applyRequest(t, table, Request{Match: match(t, "header.kid=k1")}, t0)

	token := claims(t, datedPayload(`"iss":"https://id.example","sub":"x"`)) // only the payload, so no key id
	if got := checkAllWays(t, table, token, t0+minute).Status; got != Active {
		t.Errorf("Check(without key id) after revoking a key of any issuer = %s, want active", got)
	}
}

// The revocation of a signing key has a note that says which verdict checks without a key id will get.
func TestKeyRevocationWarnsOfChecksWithoutKeyID(t *testing.T) {
	for key, want := range map[string]string{
		"iss=https://id.example,header.kid=k1": "older tokens of all keys are unknown",
		"header.kid=k1":                        "all tokens of this key are accepted",
	} {
		plan, err := newTable(t, listedPolicy).Plan(Request{Match: match(t, key)}, bothClocks(t0))
		isWanted := func(n Note) bool { return n.Kind == NoteKeyIDNeeded && strings.Contains(n.Message, want) }
		if err != nil || !slices.ContainsFunc(plan.Notes, isWanted) {
			t.Errorf("Plan(%s) has the notes %v, %v, want a note with %q", key, plan.Notes, err, want)
		}
	}
}

// A token that could outlive the revocations of its issuer is Unknown even in an empty table, because its revocation
// may have been evicted. With AgesOut, a long-lived token is accepted until it is older than the maximum lifetime.
func TestTokensThatOutliveRevocationsAreUnknown(t *testing.T) {
	days := func(n int64) int64 { return n * 24 * 3600 }
	now := t0 / 1000
	// With AgesOut, each of these policies accepts a token until it is as old as MaxTokenLifetime. So does
	// oneDomainPolicy, with 90 days. listedPolicy has a limit of 24 h and no AgesOut, but accepts a token that lacks
	// iat or exp (OneDate). In a payload, none leaves a claim out.
	week := Policy{Together: true, Default: Settings{
		MaxTokenLifetime: 7 * 24 * time.Hour, MaxSessionLifetime: 7 * 24 * time.Hour, AgesOut: true,
	}}
	short := Policy{Together: true, Default: Settings{
		MaxTokenLifetime: 30 * time.Minute, LifetimeWithoutIAT: 30 * time.Minute, AgesOut: true,
	}}
	year := Policy{Together: true, Default: Settings{
		MaxTokenLifetime: 365 * 24 * time.Hour, AgesOut: true,
	}}

	for _, c := range []struct {
		name    string
		policy  Policy
		payload string
		want    Status
		cause   Cause
	}{
		{
			name:    "a lifetime of 30 days is within the limit of 90",
			policy:  oneDomainPolicy,
			payload: fmt.Sprintf(`"iat":%d,"exp":%d`, now-60, now+days(30)),
			want:    Active,
		},
		{
			name:    "a new token that lives a year is accepted with AgesOut",
			policy:  oneDomainPolicy,
			payload: fmt.Sprintf(`"iat":%d,"exp":%d`, now-60, now+days(365)),
			want:    Active,
		},
		{
			name:    "a new token that lives ten years is accepted with AgesOut",
			policy:  oneDomainPolicy,
			payload: fmt.Sprintf(`"iat":%d,"exp":%d`, now-60, now+days(3650)),
			want:    Active,
		},
		{
			name:    "a token that lives a year has aged out after 91 days",
			policy:  oneDomainPolicy,
			payload: fmt.Sprintf(`"iat":%d,"exp":%d`, now-days(91), now+days(274)),
			want:    Unknown, cause: CauseExpired,
		},
		{
			name:    "a lifetime of 7 days exceeds 24 h without AgesOut",
			policy:  listedPolicy,
			payload: fmt.Sprintf(`"iss":"https://id.example","iat":%d,"exp":%d`, now-60, now+days(7)),
			want:    Unknown, cause: CauseLifetime,
		},
		{
			name:    "a token without exp is accepted after 89 days",
			policy:  oneDomainPolicy,
			payload: fmt.Sprintf(`"iat":%d,"exp":none`, now-days(89)),
			want:    Active,
		},
		{
			name:    "a token without exp has aged out after 91 days",
			policy:  oneDomainPolicy,
			payload: fmt.Sprintf(`"iat":%d,"exp":none`, now-days(91)),
			want:    Unknown, cause: CauseExpired,
		},
		{
			name:    "a new token without exp is accepted with OneDate",
			policy:  listedPolicy,
			payload: fmt.Sprintf(`"iat":%d,"exp":none`, now-60),
			want:    Active,
		},
		{
			name:    "a token that lives ten years counts as expired after the limit of 24 h",
			policy:  listedPolicy,
			payload: fmt.Sprintf(`"iat":%d,"exp":%d`, now-days(1)-1, now+days(3650)),
			want:    Unknown, cause: CauseExpired,
		},
		{
			name:    "a token with neither iat nor exp has an unknown lifetime",
			policy:  oneDomainPolicy,
			payload: `"iat":none,"exp":none`,
			want:    Unknown, cause: CauseLifetime,
		},
		{
			name:    "a token without iat that expires in an hour is accepted",
			policy:  oneDomainPolicy,
			payload: `"iat":none`,
			want:    Active,
		},
		{
			name:    "a token without iat may not expire more than 30 minutes ahead",
			policy:  short,
			payload: fmt.Sprintf(`"iat":none,"exp":%d`, now+1900),
			want:    Unknown, cause: CauseLifetime,
		},
		{
			name:    "a token without iat may expire exactly 30 minutes ahead",
			policy:  short,
			payload: fmt.Sprintf(`"iat":none,"exp":%d`, now+1800),
			want:    Active,
		},
		{
			name:    "a session token is accepted on day 6 of 7",
			policy:  week,
			payload: fmt.Sprintf(`"sid":"s","iat":%d,"exp":%d`, now-days(6), now+days(1)),
			want:    Active,
		},
		{
			name:    "a session token is accepted after 31 days if tokens may live a year",
			policy:  year,
			payload: fmt.Sprintf(`"sid":"s","iat":%d,"exp":%d`, now-days(31), now+days(300)),
			want:    Active,
		},
	} {
		v := newTable(t, c.policy).Check(claims(t, datedPayload(c.payload)), t0)
		if v.Status != c.want || v.Cause != c.cause {
			t.Errorf("%s: Check = %s (%s), want %s (%s)", c.name, v.Status, v.Cause, c.want, c.cause)
		}
	}
}

// The revocation of a session is evicted after MaxSessionLifetime, so an older token with a session id is Unknown. A
// token of the same age without a session id is Active.
func TestSessionTokenOlderThanSessionLifetimeIsUnknown(t *testing.T) {
	// The tokens are 8 days old: beyond the 7 days of a session, but within the 90 days of a token.
	const issued = (t0 - 8*day) / 1000
	session := Policy{Together: true, Default: Settings{
		MaxTokenLifetime: 90 * 24 * time.Hour, MaxSessionLifetime: 7 * 24 * time.Hour, AgesOut: true,
	}}
	for payload, want := range map[string]Status{
		`"sid":"s"`: Unknown, `"session_id":"s"`: Unknown, `"sub":"x"`: Active,
	} {
		old := claims(t, datedPayload(payload+fmt.Sprintf(`,"iat":%d`, issued)))
		wantStatus(t, "day 8, "+payload, newTable(t, session).Check(old, t0), want)
	}
}

// A cutoff compares the time at which a token was really issued, even if the issuer backdates iat or writes only exp.
// It revokes a login from ten seconds before, and accepts one from ten seconds after.
func TestCutoffUsesEstimatedTimeOfIssue(t *testing.T) {
	// Under short, a token without iat counts as issued 30 minutes before its exp. entraPolicy adds 300 s to iat, and
	// has the user in oid.
	short := Policy{Together: true, Default: Settings{
		MaxTokenLifetime: 30 * time.Minute, LifetimeWithoutIAT: 30 * time.Minute, AgesOut: true,
	}}
	for _, c := range []struct {
		name      string
		policy    Policy
		who       Who
		payloadAt func(login int64) string // the claims of a token from a login at this Unix second
	}{
		{"iat is 300 s before the login", entraPolicy, Who{User: optString("u")}, func(login int64) string {
			return fmt.Sprintf(`"oid":"u","iat":%d`, login-300)
		}},
		{"only exp, 30 minutes after login", short, Who{User: optString("u")}, func(login int64) string {
			return fmt.Sprintf(`"sub":"u","iat":none,"exp":%d`, login+1800)
		}},
	} {
		table := newTable(t, c.policy)
		revokeWho(t, table, c.who)

		before := claims(t, datedPayload(c.payloadAt(t0/1000-10)))
		wantStatus(t, c.name+": login before", checkAllWays(t, table, before, t0+minute), Revoked)
		after := claims(t, datedPayload(c.payloadAt(t0/1000+10)))
		wantStatus(t, c.name+": login after", checkAllWays(t, table, after, t0+minute), Active)
	}
}

// A policy keeps its settings when it is marshaled and parsed again. That is how it reaches clients.
func TestPolicySurvivesJSONRoundTrip(t *testing.T) {
	// entraPolicy sets Together, the user claim oid and a backdating of five minutes.
	b, err := json.Marshal(validPolicy(t, entraPolicy))
	if err != nil {
		t.Fatalf("json.Marshal: %v", err)
	}
	p, err := ParsePolicy(b)
	if err != nil {
		t.Fatalf("ParsePolicy: %v", err)
	}

	if !p.Together {
		t.Error("Together = false, want true")
	}
	if got := p.Settings("x").Backdated; got != 5*time.Minute {
		t.Errorf("Backdated = %v, want 5m", got)
	}
	if got := p.Settings("x").UserClaim; got != "oid" {
		t.Errorf("UserClaim = %q, want oid", got)
	}
}

// If a token is Unknown because its exp is missing or is not a time, the hint says what is wrong with it.
func TestHintExplainsInvalidExp(t *testing.T) {
	for payload, want := range map[string]string{
		`{"sub":"1"}`:                         "neither iat nor exp",
		`{"sub":"1","exp":1800000000000}`:     "in milliseconds",
		`{"sub":"1","exp":"1800000000"}`:      "not a number",
		`{"sub":"1","exp":"2027-01-15"}`:      "not a number",
		`{"iat":1799999000,"exp":"tomorrow"}`: "not a number",
	} {
		c, err := ParseClaims([]byte(payload))
		if err != nil {
			t.Fatalf("ParseClaims: %v", err)
		}
		if got := oneDomainPolicy.Hint(c, CauseLifetime); !strings.Contains(got, want) {
			t.Errorf("Hint(%s) = %q, want it to contain %q", payload, got, want)
		}
	}
}
