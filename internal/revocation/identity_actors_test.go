package revocation

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// actClaim returns the JSON member "act" for a chain of nested actors, the most recent first.
func actClaim(actors ...string) string {
	text := ""
	for i := len(actors) - 1; i >= 0; i-- {
		if text != "" {
			text = "," + text
		}
		text = fmt.Sprintf(`"act":{"sub":%q%s}`, actors[i], text)
	}
	return text
}

// agentNames returns n distinct names for actors.
func agentNames(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint("agent", i))
	}
	return names
}

// The revocation of a user or client also matches the tokens that name it as an actor, in any form and at any depth of
// the act claim. If some actors cannot be read, the verdict is Unknown and has a hint.
func TestRevocationMatchesActorsInAct(t *testing.T) {
	const ann = `"iss":"https://id.example","sub":"ann","client_id":"web",`
	id, shop := String("https://id.example"), String("https://shop.example")
	maxNames := strings.Join(agentNames(MaxActors), `","`)
	for _, c := range []struct {
		who    Who
		tokens map[string]Status // the members of a payload, and its verdict after the revocation
	}{
		// A revoked user is found wherever act names it, but only under its own issuer and only in act.
		{Who{Issuer: id, User: optString("planner")}, map[string]Status{
			ann + actClaim("planner"):                                    Revoked,
			ann + actClaim("coder", "planner"):                           Revoked,
			ann + actClaim("tester", "coder", "planner"):                 Revoked,
			ann + actClaim("tester", "coder"):                            Active,
			actClaim("planner") + `,"iss":"https://id.example"`:          Revoked,
			actClaim("planner") + `,"iss":"https://shop.example"`:        Active,
			actClaim("planner"):                                          Active,
			ann + `"act":{"client_id":"planner"}`:                        Revoked,
			ann + `"act":{"email":"planner"}`:                            Revoked,
			ann + `"act":{"sub":"","user_id":"planner"}`:                 Revoked,
			ann + `"act":{"sub":"coder","email":"planner"}`:              Active,
			ann + `"act":{"user":{"id":"planner"}}`:                      Revoked,
			ann + `"act":["coder","planner"]`:                            Revoked,
			ann + `"act":[{"sub":"coder"},{"sub":"planner"}]`:            Revoked,
			ann + `"act":[{"sub":"coder","act":{"sub":"planner"}}]`:      Revoked,
			ann + `"act":{"sub":"coder","act":["tester","planner"]}`:     Revoked,
			ann + `"act":"planner"`:                                      Revoked,
			ann + `"act":{"sub":"planner","iss":""}`:                     Revoked,
			ann + `"act":{"sub":"planner","iss":"https://shop.example"}`: Active,
			ann + `"may_act":{"sub":"planner"}`:                          Active,
			ann + `"x":{"act":{"sub":"planner"}}`:                        Active,
			ann + `"x":[{"act":{"sub":"planner"}}]`:                      Active,

			// An actor that cannot be read may be the revoked one. An act that names nobody is ignored.
			ann + `"act":{"sub":"coder","act":{"sub":{"no":"planner"}}}`: Unknown,
			ann + `"act":["coder",true]`:                                 Unknown,
			ann + `"act":["coder",null,""]`:                              Active,
			ann + `"act":7`:                                              Active,
			ann + `"act":true`:                                           Active,
			ann + `"act":""`:                                             Active,
			ann + `"act":{}`:                                             Active,
			ann + `"act":[]`:                                             Active,
			// Actors beyond MaxActors are not read. The token is then Unknown, unless a revoked actor was read.
			ann + actClaim(agentNames(MaxActors)...):                                                  Active,
			ann + actClaim(agentNames(MaxActors+1)...):                                                Unknown,
			ann + actClaim(append(agentNames(MaxActors-1), "planner")...):                             Revoked,
			ann + `"act":["` + maxNames + `"]`:                                                        Active,
			ann + `"act":["` + maxNames + `","planner"]`:                                              Unknown,
			ann + `"act":["planner","` + maxNames + `"]`:                                              Revoked,
			ann + `"act":{"act":[{}` + strings.Repeat(`,{"x":[1]}`, MaxActors) + `],"sub":"planner"}`: Revoked,
			ann + `"act":[{}` + strings.Repeat(`,{"x":[1]}`, MaxActors) + `]`:                         Unknown,
		}},
		// An actor can have an issuer of its own. Without one it has that of the token.
		{Who{Issuer: shop, User: optString("planner")}, map[string]Status{
			ann + `"act":{"sub":"planner","iss":"https://shop.example"}`: Revoked,
			ann + actClaim("planner"):                                    Active,
		}},
		// A numeric id matches as a number and as a string, but a bare number in act names no actor.
		{Who{Issuer: id, User: optString("7")}, map[string]Status{
			ann + `"act":{"sub":7}`: Revoked,
			ann + `"act":["7"]`:     Revoked,
			ann + `"act":[7]`:       Revoked,
			ann + `"act":{"id":7}`:  Revoked,
			ann + `"act":7`:         Active,
		}},
		// A revoked client matches the sub of an actor only if the actor has no client id.
		{Who{Issuer: id, Client: optString("planner")}, map[string]Status{
			ann + actClaim("coder", "planner"):                Revoked,
			ann + `"act":{"azp":"planner"}`:                   Revoked,
			ann + `"act":{"sub":"planner","client_id":"app"}`: Active,
		}},
		// The token's own client and user still match if it has actors.
		{Who{Issuer: id, Client: optString("web")}, map[string]Status{
			ann + actClaim("coder"): Revoked,
		}},
		{Who{Issuer: id, User: optString("ann")}, map[string]Status{
			ann + actClaim("coder"): Revoked,
		}},
		// An actor inherits the claims that it lacks from the token. tid is a fallback claim for the tenant.
		{Who{Issuer: id, User: optString("planner"), Tenant: optString("t1")}, map[string]Status{
			ann + `"tid":"t1",` + actClaim("planner"):             Revoked,
			ann + `"tid":"t2",` + actClaim("planner"):             Active,
			ann + `"tid":"t1","act":{"sub":"planner","tid":"t2"}`: Active,
		}},
		{Who{Issuer: id, User: optString("planner"), Match: match(t, "groups=red")}, map[string]Status{
			ann + `"groups":["blue","red"],"act":{"sub":"planner"}`:                          Revoked,
			ann + `"groups":["blue"],"act":{"sub":"planner","groups":["green","red"]}`:       Revoked,
			ann + `"groups":["blue","red"],"act":{"sub":"planner","groups":["green","one"]}`: Active,
		}},
		// A session matches in the token and in an actor.
		{Who{Issuer: id, Session: optString("s1")}, map[string]Status{
			ann + `"sid":"s1",` + actClaim("coder"):  Revoked,
			ann + `"act":{"sub":"coder","sid":"s1"}`: Revoked,
		}},
	} {
		table := newTable(t, listedPolicy) // keeps the two issuers apart
		revokeWho(t, table, c.who)

		for payload, want := range c.tokens {
			for _, input := range []checkInput{rawToken, payloadOnly} {
				claims := claimsFrom(t, input, datedPayload(payload))
				if v := checkAllWays(t, table, claims, t0); v.Status != want {
					t.Errorf("after revoking %+v, Check(%s, by %s) = %s (%s), want %s",
						c.who, payload, input, v.Status, v.Cause, want)
				} else if hint := table.Policy().Hint(claims, v.Cause); v.Status == Unknown && hint == "" {
					t.Errorf("Hint(%s) is empty, want a hint for an unknown verdict", payload)
				}
			}
		}
	}
}

// If an issuer lists actors in a claim of its own (Settings.ActorClaim), the revocation of a user or client matches
// that claim as well as act.
func TestRevocationMatchesConfiguredActorClaim(t *testing.T) {
	table := newTable(t, Policy{Together: true, Default: Settings{ActorClaim: "/chain/agents"}})
	for _, who := range []Who{{User: optString("planner")}, {Client: optString("planner")}} {
		revokeWho(t, table, who)

		for payload, want := range map[string]Status{
			`"sub":"ann","chain":{"agents":["coder","planner"]}`:           Revoked,
			`"sub":"ann","chain":{"agents":["coder"]}`:                     Active,
			`"sub":"ann","act":{"sub":"planner"}`:                          Revoked,
			`"sub":"ann","chain":{"agents":"planner"}`:                     Revoked,
			`"sub":"ann","chain":{"agents":[{"sub":"planner"}]}`:           Unknown, // an object is not an id
			`"sub":"ann","client_id":"web","chain":{"agents":["planner"]}`: Revoked,
		} {
			what := fmt.Sprintf("%s after revoking %+v", payload, who)
			wantStatus(t, what, checkAllWays(t, table, claims(t, datedPayload(payload)), t0), want)
		}
	}
}

// An issuer may name users and clients in claims that actors usually lack, here uid and aud. A revocation by these
// claims then compares the sub or client_id of an actor, unless the actor has the configured claims itself.
func TestActorsMatchUnderConfiguredRoleClaims(t *testing.T) {
	for _, who := range []Who{{User: optString("planner")}, {Client: optString("planner")}} {
		table := newTable(t, Policy{Together: true, Default: Settings{UserClaim: "uid", ClientClaim: "aud"}})
		revokeWho(t, table, who)

		for payload, want := range map[string]Status{
			`"sub":"x","uid":"ann","act":{"sub":"coder","act":{"sub":"planner"}}`:     Revoked,
			`"sub":"x","uid":"ann","act":{"client_id":"planner"}`:                     Revoked,
			`"sub":"x","uid":"ann","act":{"sub":"planner","uid":"coder","aud":"app"}`: Active,
			`"sub":"x","uid":"ann","act":{"sub":"coder"}`:                             Active,
			`"sub":"planner","uid":"ann","client_id":"planner"`:                       Active,
		} {
			what := fmt.Sprintf("%s after revoking %+v", payload, who)
			wantStatus(t, what, checkAllWays(t, table, claims(t, datedPayload(payload)), t0), want)
		}
	}
}

// delegatedToken returns a token of the user ann, in the session s1 and with ver 9, whose actors are coder and planner.
// It is issued at iat, in Unix seconds, by https://id.example.
func delegatedToken(t *testing.T, iat int64) *Claims {
	t.Helper()
	const members = `"iss":"https://id.example","sub":"ann","sid":"s1","ver":9,"iat":%d,%s`
	return claims(t, datedPayload(fmt.Sprintf(members, iat, actClaim("coder", "planner"))))
}

// A cutoff for an actor revokes the tokens with that actor that were issued before it, and no later ones.
func TestCutoffForActorRevokesOnlyEarlierTokens(t *testing.T) {
	table := newTable(t, listedPolicy)
	applyRequest(t, table, Request{Match: match(t, "iss=https://id.example,sub=coder")}, t0)

	wantStatus(t, "issued before", checkAllWays(t, table, delegatedToken(t, defaultIAT), t0+minute), Revoked)
	wantStatus(t, "issued after", checkAllWays(t, table, delegatedToken(t, t0/1000+30), t0+minute), Active)
}

// A session that is exempt from the cutoff for one actor is still subject to the cutoff for another.
func TestExemptionAppliesOnlyToCutoffOfItsActor(t *testing.T) {
	const iss = "iss=https://id.example,"
	table := newTable(t, listedPolicy)
	earlier, later := delegatedToken(t, defaultIAT), delegatedToken(t, t0/1000+30)

	// The cutoff for the planner exempts s1, the session of the tokens.
	applyRequest(t, table, Request{Match: match(t, iss+"sub=planner"), Keep: []Match{match(t, iss+"sid=s1")}}, t0)
	wantStatus(t, "an exempt session", checkAllWays(t, table, earlier, t0+minute), Active)

	// The cutoff for the coder does not.
	applyRequest(t, table, Request{Match: match(t, iss+"sub=coder")}, t0)
	wantStatus(t, "issued before both cutoffs", checkAllWays(t, table, earlier, t0+minute), Revoked)
	wantStatus(t, "issued after both cutoffs", checkAllWays(t, table, later, t0+minute), Active)
}

// tableWithActorCutoffs returns a table with a cutoff at t0 for each actor of [delegatedToken]. The one for the planner
// exempts s1, the session of that token.
func tableWithActorCutoffs(t *testing.T) *Table {
	t.Helper()
	const iss = "iss=https://id.example,"
	table := newTable(t, listedPolicy)
	applyRequest(t, table, Request{Match: match(t, iss+"sub=planner"), Keep: []Match{match(t, iss+"sid=s1")}}, t0)
	applyRequest(t, table, Request{Match: match(t, iss+"sub=coder")}, t0)
	return table
}

// A block of an actor rejects even the tokens that are issued after it, until it is lifted.
func TestBlockOfActorHoldsUntilUnblock(t *testing.T) {
	// The token is later than both cutoffs. Its session is exempt from the planner's cutoff, but not from a block.
	table := tableWithActorCutoffs(t)
	planner := match(t, "iss=https://id.example,sub=planner")
	later := delegatedToken(t, t0/1000+30)

	applyRequest(t, table, Request{Action: Block, Match: planner}, t0)
	wantStatus(t, "blocked", checkAllWays(t, table, later, t0+minute), Revoked)

	applyRequest(t, table, Request{Action: Unblock, Match: planner}, t0+1)
	wantStatus(t, "no longer blocked", checkAllWays(t, table, later, t0+minute), Active)
}

// A minimum version for an actor is not satisfied by the version in the token, which belongs to the user.
func TestActorDoesNotInheritVersionOfUser(t *testing.T) {
	// The planner already has an exempt session and a lifted block. Neither may let the token escape a minimum version.
	table := tableWithActorCutoffs(t)
	planner := match(t, "iss=https://id.example,sub=planner")
	applyRequest(t, table, Request{Action: Block, Match: planner}, t0)
	applyRequest(t, table, Request{Action: Unblock, Match: planner}, t0+1)

	// Require version 7 of the planner. The token has ver 9, but the planner has no version of its own.
	applyRequest(t, table, Request{Match: planner, Below: &Below{"ver", 7}}, t0+1)

	later := delegatedToken(t, t0/1000+30)
	wantStatus(t, "an actor without a version", checkAllWays(t, table, later, t0+minute), Revoked)
}

// The revocation of a single token does not extend to tokens in which its user is an actor.
func TestRevokingOneTokenDoesNotMatchItsUserAsActor(t *testing.T) {
	// The planner's own token has no jti, so it is revoked by its user and its times. The delegated token has the same
	// times, and the planner as an actor.
	table := newTable(t, listedPolicy)
	delegated := delegatedToken(t, defaultIAT)
	own := claimsFrom(t, rawToken, datedPayload(`"iss":"https://id.example","sub":"planner"`))
	place, err := table.Policy().Token(own)
	if err != nil {
		t.Fatalf("Token: %v", err)
	}
	applyRequest(t, table, Request{Match: place.Match, Also: place.Also, ExpiresAt: defaultExp * 1000}, t0)

	wantStatus(t, "the token", checkAllWays(t, table, own, t0), Revoked)
	wantStatus(t, "a delegated token with the same times", checkAllWays(t, table, delegated, t0), Active)
}

// If an actor belongs to an issuer with a shorter token lifetime, its revocation may be evicted while the token is
// still valid. From then on the token is Unknown, with a hint about the actor.
func TestActorOfShorterLivedIssuerMakesTokenUnknown(t *testing.T) {
	table := newTable(t, Policy{Issuers: map[string]Settings{
		"long":  {MaxTokenLifetime: 10 * time.Hour, OneDate: true}, // OneDate accepts the tokens without iat
		"short": {MaxTokenLifetime: time.Hour},
	}})

	for _, c := range []struct {
		payload string
		after   int64 // time of the check, in milliseconds after t0
		want    Status
	}{
		// An actor of the issuer "short" makes the token Unknown once that issuer's hour has passed.
		{`"iss":"long","act":{"iss":"short","sub":"planner"}`, 59 * minute, Active},
		{`"iss":"long","act":{"iss":"short","sub":"planner"}`, 75 * minute, Unknown},
		// Actors of other issuers do not.
		{`"iss":"long","act":{"iss":"other","sub":"planner"}`, 75 * minute, Active},
		{`"iss":"long","act":{"sub":"planner"}`, 75 * minute, Active},
		// The same holds for a token without iat (none leaves the claim out).
		{`"iss":"long","iat":none,"act":{"iss":"short","sub":"planner"}`, 75 * minute, Unknown},
		{`"iss":"long","iat":none,"act":{"sub":"planner"}`, 75 * minute, Active},
	} {
		payload := c.payload + fmt.Sprintf(`,"exp":%d`, t0/1000+10*3600-60) // ten hours after the default iat
		token := claims(t, datedPayload(payload))
		v := checkAllWays(t, table, token, t0+c.after)
		wantStatus(t, fmt.Sprintf("%s after %d minutes", payload, c.after/minute), v, c.want)
		if c.want == Unknown && !strings.Contains(table.Policy().Hint(token, v.Cause), "actor") {
			t.Errorf("Hint(%s) = %q, want it to mention the actor", payload, table.Policy().Hint(token, v.Cause))
		}
	}
}

// The hint for a lifetime that is too long blames the issuer of an actor only if the token would be Active without the
// actor.
func TestHintBlamesActorOnlyIfItIsTheCause(t *testing.T) {
	p := validPolicy(t, Policy{Issuers: map[string]Settings{
		"day":      {}, // the default lifetime is 24 h
		"hour":     {MaxTokenLifetime: time.Hour},
		"dated":    {OneDate: true}, // accepts tokens without a valid exp
		"sessions": {MaxSessionLifetime: 30 * time.Minute},
		"short":    {MaxSessionLifetime: 2 * time.Hour},
	}})

	// All tokens have the iat 1800000000, so the exp 1800003600 is a lifetime of one hour. want is a part of the hint.
	const actor = "issuer of an actor"
	for _, tt := range []struct{ payload, want string }{
		// The token's own issuer accepts it, so the actor is blamed.
		{`"iss":"day","exp":1800003600,"act":{"iss":"hour","sub":"a"}`, actor},
		// The token's own issuer refuses a lifetime of 30 days, a missing exp and an invalid one.
		{`"iss":"day","exp":1802592000,"act":{"iss":"hour","sub":"a"}`, "raise max_token_lifetime of the issuer"},
		{`"iss":"day","act":{"iss":"hour","sub":"a"}`, "no exp"},
		{`"iss":"day","exp":"tomorrow","act":{"iss":"hour","sub":"a"}`, "not a number"},
		// This issuer tolerates the invalid exp, so the actor is blamed.
		{`"iss":"dated","exp":"tomorrow","act":{"iss":"hour","sub":"a"}`, actor},
		// A session limit of 30 minutes is blamed on whoever has it: the actor, or the token. One of two hours is not
		// exceeded, which leaves the actor.
		{`"iss":"day","exp":1800003600,"act":{"iss":"sessions","sub":"a","sid":"s"}`, actor},
		{
			`"iss":"sessions","exp":1800003600,"sid":"s","act":{"iss":"hour","sub":"a"}`,
			"max_session_lifetime of the issuer",
		},
		{`"iss":"short","exp":1800003600,"sid":"s","act":{"iss":"hour","sub":"a"}`, actor},
		// An actor of the token's own issuer is never blamed, but a nested actor of another issuer is.
		{`"iss":"day","exp":1800003600,"act":{"iss":"day","sub":"a"}`, "raise --token-lifetime"},
		{`"iss":"day","exp":1800003600,"act":{"sub":"a"}`, "raise --token-lifetime"},
		{`"iss":"day","exp":1800003600,"act":{"iss":"day","sub":"a","act":{"sub":"b","iss":"hour"}}`, actor},
		// Two hours are too long for the token's own issuer, whatever its actors are.
		{
			`"iss":"hour","exp":1800007200,"act":{"iss":"sessions","sub":"a","sid":"s","act":{"sub":"b"}}`,
			"raise max_token_lifetime of the issuer",
		},
	} {
		c := claims(t, `{"iat":1800000000,`+tt.payload+`}`)
		if got := p.Hint(c, CauseLifetime); !strings.Contains(got, tt.want) {
			t.Errorf("Hint(%s) = %q, want it to contain %q", tt.payload, got, tt.want)
		}
	}
}

// A write reaches the tokens in which a user acts for others only by an id that the actor has.
func TestActorsAreFoundByTheIDsThatTheyHave(t *testing.T) {
	const ann, bob = "8f1c2f7e-6d7e-4c8c-9f53-0000000000ab", "8f1c2f7e-6d7e-4c8c-9f53-0000000000ac"
	const annAlone = `"sub":"` + ann + `","email":"ann@x.example"`
	const annWithBob = annAlone + `,"act":{"sub":"` + bob + `"}`
	byMail, byNumber := oneDomainPolicy, oneDomainPolicy
	byMail.Default.UserClaim, byNumber.Default.UserClaim = "email", "uid"

	for _, c := range []struct {
		policy       Policy
		token, match string // the claims of the token, and the match that is revoked
		wantRevoked  bool
	}{
		// The actor Bob has only a UUID in sub. Revoking his e-mail address misses the token.
		{policy: oneDomainPolicy, token: annWithBob, match: "email=bob@x.example"},
		{policy: byMail, token: annWithBob, match: "email=bob@x.example"},

		// The actor has the revoked value, so the token is revoked.
		{policy: byMail, token: annWithBob, match: "sub=" + bob, wantRevoked: true},
		{
			policy: byMail, token: annAlone + `,"act":{"sub":"` + bob + `","email":"bob@x.example"}`,
			match: "email=bob@x.example", wantRevoked: true,
		},
		{
			policy: byMail, token: annAlone + `,"act":{"sub":"bob@x.example"}`,
			match: "email=bob@x.example", wantRevoked: true,
		},

		// Other claims are the token's own.
		{policy: byMail, token: annAlone, match: "email=bob@x.example"},
		{
			policy: byMail, token: annAlone + `,"role":"admin","act":{"sub":"` + bob + `"}`,
			match: "role=admin", wantRevoked: true,
		},

		// Users are numbers in uid. An actor whose sub is a number is found; one with a UUID is not.
		{policy: byNumber, token: `"sub":"x","uid":1,"act":{"sub":2}`, match: "uid=2", wantRevoked: true},
		{policy: byNumber, token: `"sub":"x","uid":1,"act":{"sub":"` + bob + `"}`, match: "uid=2"},
	} {
		table := newTable(t, c.policy)
		token := claims(t, datedPayload(c.token))
		applyRequest(t, table, Request{Match: match(t, c.match)}, t0)
		if v := checkAllWays(t, table, token, t0); (v.Status == Revoked) != c.wantRevoked {
			t.Errorf("after revoking %s, Check(%s) = %s, want revoked = %v", c.match, c.token, v.Status, c.wantRevoked)
		}
	}
}

// Setting act to a string or a list of strings gives the claims these actors, without a payload. Setting it again
// replaces them.
func TestSettersDefineActorsByName(t *testing.T) {
	table := newTable(t, oneDomainPolicy)
	applyRequest(t, table, Request{Match: match(t, "sub=planner")}, t0)

	for _, c := range []struct {
		name string
		set  func(*Claims) error
		want Status
	}{
		{"a list with the revoked actor", func(c *Claims) error {
			return c.SetStrings("act", "coder", "planner")
		}, Revoked},
		{"too many actors to read", func(c *Claims) error {
			return c.SetStrings("act", agentNames(MaxActors+1)...)
		}, Unknown},
		{"the revoked actor as a single string", func(c *Claims) error {
			return c.Set("act", String("planner"))
		}, Revoked},
		{"the revoked actor replaced by a number, which names no actor", func(c *Claims) error {
			_ = c.SetStrings("act", "planner")
			return c.Set("act", Int(1))
		}, Active},
	} {
		token := new(Claims)
		token.SetIssuedAt(defaultIAT * 1000)
		token.SetExpiresAt(defaultExp * 1000)
		if err := c.set(token); err != nil {
			t.Fatalf("setting act to %s: %v", c.name, err)
		}
		wantStatus(t, c.name, checkAllWays(t, table, token, t0), c.want)
	}
}

// Explain says which actor was revoked. For an actor it repeats only the lookups that involve the actor's own claims.
func TestExplainNamesRevokedActor(t *testing.T) {
	table := newTable(t, listedPolicy)
	// Only the first revocation matches. The other two add shapes that have no claim of an actor.
	for _, text := range []string{
		"iss=https://id.example,sub=planner",
		"iss=https://id.example,jti=x",
		"iss=https://shop.example",
	} {
		applyRequest(t, table, Request{Match: match(t, text)}, t0)
	}

	token := claims(t, datedPayload(`"iss":"https://id.example","sub":"ann",`+actClaim("coder", "planner")))
	_, steps := table.Explain(token, t0)
	got := ""
	for _, s := range steps {
		got += fmt.Sprintf("%d %s %s\n", s.Actor, s.Shape, s.Result)
	}

	// Each line has the actor (0 is the token itself, 1 the coder, 2 the planner), the shape and the result.
	// {iss,sub}<iat is the shape of a cutoff on iss and sub.
	want := "0 {iss}<iat miss\n0 {iss,jti} missing_claim\n0 {iss,sub}<iat miss\n" +
		"1 {iss,sub}<iat miss\n2 {iss,sub}<iat revokes\n"
	if got != want {
		t.Errorf("Explain gives the steps:\n%swant:\n%s", got, want)
	}
}

// tokenWithActor returns an empty table whose policy names users in uid, and a token of the user 42 whose actor is
// planner. The result wantMatches maps matches to 1 if they name the token's user or its actor, and otherwise to 0.
func tokenWithActor(t *testing.T) (table *Table, token *Claims, wantMatches map[string]int) {
	t.Helper()
	byUID := oneDomainPolicy
	byUID.Default.UserClaim = "uid"
	return newTable(t, byUID), claims(t, datedPayload(`"sub":42,"act":{"sub":"planner"}`)), map[string]int{
		"sub:=42":           1, // the user
		"sub=planner":       1, // the actor
		"uid=planner":       1, // the sub of an actor also counts as the configured user claim
		"client_id=planner": 1, // and as its client id
		"sub=coder":         0, // somebody else
	}
}

// The statistics of seen tokens include their actors. A write that names an actor therefore gets no warning that tokens
// lack its claim or the format of its id.
func TestTokenStatsIncludeClaimsOfActors(t *testing.T) {
	// The user is the number 42, so only the actor shows that ids can be words, or be in uid and client_id.
	table, token, matches := tokenWithActor(t)
	stats := NewTokenStats()
	stats.Add(table.Policy(), token, 0, t0)

	for text := range matches {
		if note, warned := stats.Unmatched(table.Policy(), match(t, text)); warned {
			t.Errorf("Unmatched(%s) = %q, want no note", text, note.Message)
		}
	}
}

// A dry run counts a sampled token as refused if the write names its actor, as it does if the write names its user.
func TestDryRunCountsTokensOfRevokedActor(t *testing.T) {
	table, token, matches := tokenWithActor(t)
	sample := NewSample(4)
	sample.Add(table.Policy(), token, Active, t0)

	for text, wantMatches := range matches {
		plan, err := table.Plan(Request{Match: match(t, text)}, bothClocks(t0))
		if err != nil {
			t.Fatalf("Plan(%s): %v", text, err)
		}
		if caught := sample.Catch(plan, Match{}, 0); caught.Refused != wantMatches || caught.Unclear != 0 {
			t.Errorf("Catch(%s) = %+v, want %d refused and none unclear", text, caught, wantMatches)
		}
	}
}

// A client that waits for the revocation of a token watches the token's base fingerprints (AppendBases). These include
// the fingerprints of its actors, so the client also notices the revocation of an actor.
func TestBaseFingerprintsIncludeActors(t *testing.T) {
	table, token, matches := tokenWithActor(t)
	for text, wantMatches := range matches {
		plan, err := table.Plan(Request{Match: match(t, text)}, bothClocks(t0))
		if err != nil {
			t.Fatalf("Plan(%s): %v", text, err)
		}

		// Count the bases that belong to the planned record. A base is the hash of the claim values alone. An XOR with
		// the Tweak of a shape and a class turns it into the fingerprint of a record.
		r := plan.Main()
		names, ok := table.Ring().Names(r.Shape, 0)
		if !ok {
			t.Fatalf("%s: Ring().Names is not ok, want the names under the first key", text)
		}
		found := 0
		for _, base := range names.AppendBases(nil, token) {
			if base.Xor(Tweak(r.Shape, r.Class)) == table.Record(r).Fingerprint {
				found++
			}
		}
		if found != wantMatches {
			t.Errorf("%s: AppendBases has the fingerprint of the record %d times, want %d", text, found, wantMatches)
		}
	}
}

// A record that names both a user and a client, each by a claim that the issuer has configured, matches an actor with
// that sub and client_id. AppendBases and a check both find it.
func TestActorMatchesUserAndClientClaimsTogether(t *testing.T) {
	table := newTable(t, Policy{Together: true, Default: Settings{UserClaim: "uid", ClientClaim: "app"}})
	plan, err := table.Plan(Request{Match: match(t, "uid=planner,app=x")}, bothClocks(t0))
	if err != nil {
		t.Fatalf("Plan: %v", err)
	}
	r := plan.Main()
	names, ok := table.Ring().Names(r.Shape, 0)
	if !ok {
		t.Fatal("Ring().Names is not ok, want the names under the first key")
	}

	// The token's base fingerprints must include that of the record, which is its fingerprint without the Tweak.
	token := claims(t, datedPayload(`"uid":"ann","app":"web","act":{"sub":"planner","client_id":"x"}`))
	want := table.Record(r).Fingerprint.Xor(Tweak(r.Shape, r.Class))
	if !slices.Contains(names.AppendBases(nil, token), want) {
		t.Errorf("AppendBases lacks the base of the record, want it to contain %v", want)
	}

	// A check finds the record too.
	applyRequest(t, table, Request{Match: match(t, "uid=planner,app=x")}, t0)
	wantStatus(t, "the token", checkAllWays(t, table, token, t0), Revoked)
}

// tableWithRaisedLifetime returns a table for the issuer "i", whose maximum token lifetime was raised from one hour to
// ten at t0. It has a few revocations that do not concern ann, coder or planner.
func tableWithRaisedLifetime(t *testing.T) *Table {
	t.Helper()
	raised := Settings{
		MaxTokenLifetime: 10 * time.Hour,
		OneDate:          true, // accepts a token without iat
		Earlier:          []Limit{{IssuedBefore: t0, MaxTokenLifetime: time.Hour, MaxSessionLifetime: MaxCeiling}},
	}
	table := newTable(t, Policy{Issuers: map[string]Settings{"i": raised}})
	// These revocations match none of the tokens, but give each check some shapes to look up.
	for _, text := range []string{"iss=i,sub=other", "iss=i,team=red", "iss=i,/o/id=7"} {
		applyRequest(t, table, Request{Match: match(t, text)}, t0)
	}
	return table
}

// An actor of the token's own issuer does not make the lifetime limits stricter, even after the issuer's maximum has
// been raised.
func TestActorOfSameIssuerAddsNoLifetimeLimit(t *testing.T) {
	table := tableWithRaisedLifetime(t)

	// The token has no iat, so it may date from before the raise. It expires in 30 minutes, within the earlier limit
	// of one hour, and is Active with and without an actor.
	for _, act := range []string{"", `,"act":{"sub":"planner"}`} {
		token := claims(t, fmt.Sprintf(`{"iss":"i","sub":"ann","exp":%d%s}`, t0/1000+1800, act))
		wantStatus(t, "a token without iat"+act, checkAllWays(t, table, token, t0), Active)
	}
}

// Checking a token with actors allocates no memory.
func TestCheckOfDelegatedTokenDoesNotAllocate(t *testing.T) {
	table := tableWithRaisedLifetime(t)
	token := claims(t, datedPayload(`"iss":"i","sub":"ann",`+actClaim("coder", "planner")))
	if n := testing.AllocsPerRun(100, func() { table.Check(token, t0) }); n != 0 {
		t.Errorf("Check(a delegated token) makes %v allocations, want 0", n)
	}
}
