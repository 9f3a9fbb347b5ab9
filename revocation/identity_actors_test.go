package revocation

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// nested returns the act claim of a chain of actors, the latest first.
func nested(actors ...string) string {
	text := ""
	for i := len(actors) - 1; i >= 0; i-- {
		if text != "" {
			text = "," + text
		}
		text = fmt.Sprintf(`"act":{"sub":%q%s}`, actors[i], text)
	}
	return text
}

func many(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint("agent", i))
	}
	return names
}

// A revocation of a user or an agent finds the tokens that name it in act, wherever and however, and no others.
func TestActors(t *testing.T) {
	const ann = `"iss":"https://id.example","sub":"ann","client_id":"web",`
	id, shop := String("https://id.example"), String("https://shop.example")
	list := strings.Join(many(MaxActors), `","`)
	for _, c := range []struct {
		who    Who
		tokens map[string]Status
	}{
		{Who{Issuer: id, User: text("planner")}, map[string]Status{
			ann + nested("planner"):                                      Revoked,
			ann + nested("coder", "planner"):                             Revoked,
			ann + nested("tester", "coder", "planner"):                   Revoked,
			ann + nested("tester", "coder"):                              Active,
			nested("planner") + `,"iss":"https://id.example"`:            Revoked,
			nested("planner") + `,"iss":"https://shop.example"`:          Active,
			nested("planner"):                                            Active,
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
			// What cannot be read may be the agent. What is no chain is not.
			ann + `"act":{"sub":"coder","act":{"sub":{"no":"planner"}}}`: Unknown,
			ann + `"act":["coder",true]`:                                 Unknown,
			ann + `"act":["coder",null,""]`:                              Active,
			ann + `"act":7`:                                              Active,
			ann + `"act":true`:                                           Active,
			ann + `"act":""`:                                             Active,
			ann + `"act":{}`:                                             Active,
			ann + `"act":[]`:                                             Active,
			ann + nested(many(MaxActors)...):                             Active,
			ann + nested(many(MaxActors+1)...):                           Unknown,
			ann + nested(append(many(MaxActors-1), "planner")...):        Revoked,
			ann + `"act":["` + list + `"]`:                               Active,
			ann + `"act":["` + list + `","planner"]`:                     Unknown,
			ann + `"act":["planner","` + list + `"]`:                     Revoked,
			ann + `"act":{"act":[{}` + strings.Repeat(`,{"x":[1]}`, MaxActors) + `],"sub":"planner"}`: Revoked,
			ann + `"act":[{}` + strings.Repeat(`,{"x":[1]}`, MaxActors) + `]`:                         Unknown,
		}},
		{Who{Issuer: shop, User: text("planner")}, map[string]Status{
			ann + `"act":{"sub":"planner","iss":"https://shop.example"}`: Revoked,
			ann + nested("planner"): Active,
		}},
		{Who{Issuer: id, User: text("7")}, map[string]Status{
			ann + `"act":{"sub":7}`: Revoked, ann + `"act":["7"]`: Revoked, ann + `"act":[7]`: Revoked, ann + `"act":{"id":7}`: Revoked, ann + `"act":7`: Active,
		}},
		{Who{Issuer: id, Client: text("planner")}, map[string]Status{
			ann + nested("coder", "planner"): Revoked, ann + `"act":{"azp":"planner"}`: Revoked, ann + `"act":{"sub":"planner","client_id":"app"}`: Active,
		}},
		{Who{Issuer: id, Client: text("web")}, map[string]Status{ann + nested("coder"): Revoked}},
		{Who{Issuer: id, User: text("ann")}, map[string]Status{ann + nested("coder"): Revoked}},
		// The token has what an actor lacks.
		{Who{Issuer: id, User: text("planner"), Tenant: text("t1")}, map[string]Status{
			ann + `"tid":"t1",` + nested("planner"): Revoked, ann + `"tid":"t2",` + nested("planner"): Active, ann + `"tid":"t1","act":{"sub":"planner","tid":"t2"}`: Active,
		}},
		{Who{Issuer: id, User: text("planner"), Match: match(t, "groups=red")}, map[string]Status{
			ann + `"groups":["blue","red"],"act":{"sub":"planner"}`:                          Revoked,
			ann + `"groups":["blue"],"act":{"sub":"planner","groups":["green","red"]}`:       Revoked,
			ann + `"groups":["blue","red"],"act":{"sub":"planner","groups":["green","one"]}`: Active,
		}},
		{Who{Issuer: id, Session: text("s1")}, map[string]Status{ann + `"sid":"s1",` + nested("coder"): Revoked, ann + `"act":{"sub":"coder","sid":"s1"}`: Revoked}},
	} {
		table := newTable(t, listed)
		place, err := table.Policy().Find(c.who)
		if err != nil {
			t.Fatalf("Find: %v", err)
		}
		carryOut(t, table, Request{Match: place.Match, Also: place.Also}, t0)
		for payload, want := range c.tokens {
			for _, how := range []byte("TP") {
				claims := askedBy(t, how, payloadOf(payload))
				if v := ask(t, table, claims, t0); v.Status != want {
					t.Errorf("%+v: %s, asked by %c: %s (%s), want %s", c.who, payload, how, v.Status, v.Cause, want)
				} else if hint := table.Policy().Hint(claims, v.Cause); v.Status == Unknown && hint == "" {
					t.Errorf("%s: no hint", payload)
				}
			}
		}
	}
}

// A token that names a user or an agent in a claim of the issuer's own is found if the issuer's settings say so.
func TestActorClaim(t *testing.T) {
	table := newTable(t, Policy{Together: true, Default: Settings{ActorClaim: "/chain/agents"}})
	for _, who := range []Who{{User: text("planner")}, {Client: text("planner")}} {
		place, err := table.Policy().Find(who)
		if err != nil {
			t.Fatalf("Find: %v", err)
		}
		carryOut(t, table, Request{Match: place.Match, Also: place.Also}, t0)
		for payload, want := range map[string]Status{
			`"sub":"ann","chain":{"agents":["coder","planner"]}`:           Revoked,
			`"sub":"ann","chain":{"agents":["coder"]}`:                     Active,
			`"sub":"ann","act":{"sub":"planner"}`:                          Revoked,
			`"sub":"ann","chain":{"agents":"planner"}`:                     Revoked,
			`"sub":"ann","chain":{"agents":[{"sub":"planner"}]}`:           Unknown,
			`"sub":"ann","client_id":"web","chain":{"agents":["planner"]}`: Revoked,
		} {
			wantStatus(t, payload, ask(t, table, claims(t, payloadOf(payload)), t0), want)
		}
	}
}

// An issuer may name users and clients in claims that actors do not have.
func TestActorsOfOwnRoles(t *testing.T) {
	for _, who := range []Who{{User: text("planner")}, {Client: text("planner")}} {
		table := newTable(t, Policy{Together: true, Default: Settings{UserClaim: "uid", ClientClaim: "aud"}})
		place, err := table.Policy().Find(who)
		if err != nil {
			t.Fatalf("Find: %v", err)
		}
		carryOut(t, table, Request{Match: place.Match, Also: place.Also}, t0)
		for payload, want := range map[string]Status{
			`"sub":"x","uid":"ann","act":{"sub":"coder","act":{"sub":"planner"}}`:     Revoked,
			`"sub":"x","uid":"ann","act":{"client_id":"planner"}`:                     Revoked,
			`"sub":"x","uid":"ann","act":{"sub":"planner","uid":"coder","aud":"app"}`: Active,
			`"sub":"x","uid":"ann","act":{"sub":"coder"}`:                             Active,
			`"sub":"planner","uid":"ann","client_id":"planner"`:                       Active,
		} {
			wantStatus(t, payload, ask(t, table, claims(t, payloadOf(payload)), t0), want)
		}
	}
}

// Each rule applies to an actor as it does to a user.
func TestRulesForActors(t *testing.T) {
	const iss = "iss=https://id.example,"
	tok := func(more string) *Claims {
		return claims(t, payloadOf(`"iss":"https://id.example","sub":"ann","sid":"s1","ver":9,`+more+nested("coder", "planner")))
	}
	later := fmt.Sprintf(`"iat":%d,`, t0/1000+30)
	table := newTable(t, listed)
	carryOut(t, table, Request{Match: match(t, iss+"sub=planner"), Keep: []Match{match(t, iss+"sid=s1")}}, t0)
	wantStatus(t, "a session that is kept", ask(t, table, tok(""), t0+minute), Active)
	carryOut(t, table, Request{Match: match(t, iss+"sub=coder")}, t0)
	wantStatus(t, "issued before", ask(t, table, tok(""), t0+minute), Revoked)
	wantStatus(t, "issued after", ask(t, table, tok(later), t0+minute), Active)
	carryOut(t, table, Request{Action: Block, Match: match(t, iss+"sub=planner")}, t0)
	wantStatus(t, "blocked", ask(t, table, tok(later), t0+minute), Revoked)
	carryOut(t, table, Request{Action: Unblock, Match: match(t, iss+"sub=planner")}, t0+1)
	wantStatus(t, "no longer blocked", ask(t, table, tok(later), t0+minute), Active)
	carryOut(t, table, Request{Match: match(t, iss+"sub=planner"), Below: &Below{"ver", 7}}, t0+1)
	wantStatus(t, "the version of the user says nothing about an actor", ask(t, table, tok(later), t0+minute), Revoked)
	// A single token of an agent is not one that another agent or user has.
	table = newTable(t, listed)
	own := askedBy(t, 'T', payloadOf(`"iss":"https://id.example","sub":"planner"`))
	place, err := table.Policy().Token(own)
	if err != nil {
		t.Fatalf("Token: %v", err)
	}
	carryOut(t, table, Request{Match: place.Match, Also: place.Also, ExpiresAt: ends * 1000}, t0)
	wantStatus(t, "the token", ask(t, table, own, t0), Revoked)
	wantStatus(t, "a token for the agent with the same times", ask(t, table, tok(""), t0), Active)
}

// An actor of another issuer may have been revoked so long ago that its issuer's revocations are gone.
func TestActorsOfOtherIssuers(t *testing.T) {
	table := newTable(t, Policy{Issuers: map[string]Settings{"long": {MaxTokenLifetime: 10 * time.Hour, OneDate: true}, "short": {MaxTokenLifetime: time.Hour}}})
	for _, c := range []struct {
		payload string
		after   int64
		want    Status
	}{
		{`"iss":"long","act":{"iss":"short","sub":"planner"}`, 59 * minute, Active},
		{`"iss":"long","act":{"iss":"short","sub":"planner"}`, 75 * minute, Unknown},
		{`"iss":"long","act":{"iss":"other","sub":"planner"}`, 75 * minute, Active},
		{`"iss":"long","act":{"sub":"planner"}`, 75 * minute, Active},
		{`"iss":"long","iat":none,"act":{"iss":"short","sub":"planner"}`, 75 * minute, Unknown},
		{`"iss":"long","iat":none,"act":{"sub":"planner"}`, 75 * minute, Active},
	} {
		payload := c.payload + fmt.Sprintf(`,"exp":%d`, t0/1000+10*3600-60)
		token := claims(t, payloadOf(payload))
		v := ask(t, table, token, t0+c.after)
		wantStatus(t, payload, v, c.want)
		if c.want == Unknown && !strings.Contains(table.Policy().Hint(token, v.Cause), "actor") {
			t.Errorf("%s: hint %q", payload, table.Policy().Hint(token, v.Cause))
		}
	}
}

// The hint blames the issuer of an actor only if the token would be Active without the actor.
func TestHintWithActors(t *testing.T) {
	p := policy(t, Policy{Issuers: map[string]Settings{
		"day": {}, "hour": {MaxTokenLifetime: time.Hour}, "dated": {OneDate: true}, "sessions": {MaxSessionLifetime: 30 * time.Minute}, "short": {MaxSessionLifetime: 2 * time.Hour},
	}})
	const actor = "issuer of an actor"
	for payload, want := range map[string]string{
		`"iss":"day","exp":1800003600,"act":{"iss":"hour","sub":"a"}`:                                  actor,
		`"iss":"day","exp":1802592000,"act":{"iss":"hour","sub":"a"}`:                                  "raise max_token_lifetime of the issuer",
		`"iss":"day","act":{"iss":"hour","sub":"a"}`:                                                   "no exp",
		`"iss":"day","exp":"tomorrow","act":{"iss":"hour","sub":"a"}`:                                  "not a number",
		`"iss":"dated","exp":"tomorrow","act":{"iss":"hour","sub":"a"}`:                                actor,
		`"iss":"day","exp":1800003600,"act":{"iss":"sessions","sub":"a","sid":"s"}`:                    actor,
		`"iss":"sessions","exp":1800003600,"sid":"s","act":{"iss":"hour","sub":"a"}`:                   "max_session_lifetime of the issuer",
		`"iss":"short","exp":1800003600,"sid":"s","act":{"iss":"hour","sub":"a"}`:                      actor,
		`"iss":"day","exp":1800003600,"act":{"iss":"day","sub":"a"}`:                                   "raise --token-lifetime",
		`"iss":"day","exp":1800003600,"act":{"sub":"a"}`:                                               "raise --token-lifetime",
		`"iss":"day","exp":1800003600,"act":{"iss":"day","sub":"a","act":{"sub":"b","iss":"hour"}}`:    actor,
		`"iss":"hour","exp":1800007200,"act":{"iss":"sessions","sub":"a","sid":"s","act":{"sub":"b"}}`: "raise max_token_lifetime of the issuer",
	} {
		c := claims(t, `{"iat":1800000000,`+payload+`}`)
		if got := p.Hint(c, CauseLifetime); !strings.Contains(got, want) {
			t.Errorf("%s: %q, want %q", payload, got, want)
		}
	}
}

// A writer is told if a revocation names a user or a client by a claim that actors do not have, and so misses tokens in which they act for others.
func TestActorsWithOtherNames(t *testing.T) {
	const ann, bob = "8f1c2f7e-6d7e-4c8c-9f53-0000000000ab", "8f1c2f7e-6d7e-4c8c-9f53-0000000000ac"
	byMail, byNumber := oneFlag, oneFlag
	byMail.Default.UserClaim, byNumber.Default.UserClaim = "email", "uid"
	for _, c := range []struct {
		policy       Policy
		token, match string
		found, told  bool
	}{
		{oneFlag, `"sub":"` + ann + `","email":"ann@x.example","act":{"sub":"` + bob + `"}`, "email=bob@x.example", false, true},
		{byMail, `"sub":"` + ann + `","email":"ann@x.example","act":{"sub":"` + bob + `"}`, "email=bob@x.example", false, true},
		{byMail, `"sub":"` + ann + `","email":"ann@x.example","act":{"sub":"` + bob + `"}`, "sub=" + bob, true, false},
		{byMail, `"sub":"` + ann + `","email":"ann@x.example","act":{"sub":"` + bob + `","email":"bob@x.example"}`, "email=bob@x.example", true, false},
		{byMail, `"sub":"` + ann + `","email":"ann@x.example","act":{"sub":"bob@x.example"}`, "email=bob@x.example", true, false},
		{byMail, `"sub":"` + ann + `","email":"ann@x.example"`, "email=bob@x.example", false, false},                                  // nobody acts for others
		{byMail, `"sub":"` + ann + `","email":"ann@x.example","role":"admin","act":{"sub":"` + bob + `"}`, "role=admin", true, false}, // this names nobody
		{byNumber, `"sub":"x","uid":1,"act":{"sub":2}`, "uid=2", true, false},
		{byNumber, `"sub":"x","uid":1,"act":{"sub":"` + bob + `"}`, "uid=2", false, true},
	} {
		table, seen := newTable(t, c.policy), NewSeen()
		token := claims(t, payloadOf(c.token))
		seen.Add(table.Policy(), token, t0)
		carryOut(t, table, Request{Match: match(t, c.match)}, t0)
		if v := ask(t, table, token, t0); (v.Status == Revoked) != c.found {
			t.Errorf("%s, revoked by %s: %s", c.token, c.match, v.Status)
		}
		state, _ := seen.Marshal()
		again := NewSeen()
		again.Unmarshal(state)
		for _, seen := range []*Seen{seen, again} {
			note, told := seen.Unmatched(table.Policy(), match(t, c.match))
			if told != c.told || told && (note.Kind != NoteActorNotSeen || !strings.Contains(note.Message, "sub")) {
				t.Errorf("%s, revoked by %s: %+v, want a note: %v", c.token, c.match, note, c.told)
			}
		}
	}
}

// Claims without a payload can name actors by their names.
func TestSetActors(t *testing.T) {
	table := newTable(t, oneFlag)
	carryOut(t, table, Request{Match: match(t, "sub=planner")}, t0)
	for _, c := range []struct {
		set  func(*Claims) error
		want Status
	}{
		{func(c *Claims) error { return c.SetStrings("act", "coder", "planner") }, Revoked},
		{func(c *Claims) error { return c.SetStrings("act", many(MaxActors+1)...) }, Unknown},
		{func(c *Claims) error { return c.Set("act", String("planner")) }, Revoked},
		{func(c *Claims) error { _ = c.SetStrings("act", "planner"); return c.Set("act", Int(1)) }, Active},
	} {
		token := new(Claims)
		token.SetIssuedAt(issued * 1000)
		token.SetExpiresAt(ends * 1000)
		if err := c.set(token); err != nil {
			t.Fatalf("set: %v", err)
		}
		wantStatus(t, "act", ask(t, table, token, t0), c.want)
	}
}

// Explain names the actor that was revoked, and lists no lookup twice.
func TestExplainActors(t *testing.T) {
	table := newTable(t, listed)
	for _, text := range []string{"iss=https://id.example,sub=planner", "iss=https://id.example,jti=x", "iss=https://shop.example"} {
		carryOut(t, table, Request{Match: match(t, text)}, t0)
	}
	_, steps := table.Explain(claims(t, payloadOf(`"iss":"https://id.example","sub":"ann",`+nested("coder", "planner"))), t0)
	got := ""
	for _, s := range steps {
		got += fmt.Sprintf("%d %s %s\n", s.Actor, s.Shape, s.Result)
	}
	if want := "0 {iss}<iat miss\n0 {iss,jti} missing_claim\n0 {iss,sub}<iat miss\n1 {iss,sub}<iat miss\n2 {iss,sub}<iat revokes\n"; got != want {
		t.Errorf("steps:\n%swant:\n%s", got, want)
	}
}

// What a node remembers of tokens includes their actors: warnings, rehearsals, and the registrations of clients.
func TestActorsAreRemembered(t *testing.T) {
	own := oneFlag
	own.Default.UserClaim = "uid"
	table := newTable(t, own)
	token := claims(t, payloadOf(`"sub":42,"act":{"sub":"planner"}`))
	seen, sample := NewSeen(), NewSample(4)
	seen.Add(table.Policy(), token, t0)
	sample.AddFor(table.Policy(), token, Active, t0)
	for text, refused := range map[string]int{"uid=planner": 1, "sub=planner": 1, "client_id=planner": 1, "sub:=42": 1, "sub=coder": 0} {
		m := match(t, text)
		if note, warned := seen.Unmatched(table.Policy(), m); warned {
			t.Errorf("%s: %s", text, note.Message)
		}
		plan, err := table.Spell(Request{Match: m}, t0, t0)
		if err != nil {
			t.Fatalf("Spell: %v", err)
		}
		if caught := sample.Catch(plan, 0); caught.Refused != refused || caught.Unclear != 0 {
			t.Errorf("%s: %+v, want %d refused", text, caught, refused)
		}
		r := plan.Main()
		names, ok := table.Ring().Names(r.Shape, 0)
		if !ok {
			t.Fatal("no key")
		}
		found := 0
		for _, base := range names.AppendBases(nil, token) {
			if base.Xor(r.Shape.Tweak(r.Class)) == table.Record(r).Fingerprint {
				found++
			}
		}
		if found != refused {
			t.Errorf("%s: %d registrations, want %d", text, found, refused)
		}
	}
}

// A client finds an actor that a record names as user and as client, each in a claim of the issuer's own.
func TestActorIsFoundByTwoOwnRoles(t *testing.T) {
	table := newTable(t, Policy{Together: true, Default: Settings{UserClaim: "uid", ClientClaim: "app"}})
	plan, err := table.Spell(Request{Match: match(t, "uid=planner,app=x")}, t0, t0)
	if err != nil {
		t.Fatalf("Spell: %v", err)
	}
	r := plan.Main()
	names, ok := table.Ring().Names(r.Shape, 0)
	if !ok {
		t.Fatal("no key")
	}
	token := claims(t, payloadOf(`"uid":"ann","app":"web","act":{"sub":"planner","client_id":"x"}`))
	want := table.Record(r).Fingerprint.Xor(r.Shape.Tweak(r.Class))
	if !slices.Contains(names.AppendBases(nil, token), want) {
		t.Error("the record concerns no token")
	}
	carryOut(t, table, Request{Match: match(t, "uid=planner,app=x")}, t0)
	wantStatus(t, "the token", ask(t, table, token, t0), Revoked)
}

// A check of a delegated token allocates nothing either, and gives its actors no stricter limits than the token itself has.
func TestActorsOfSameIssuer(t *testing.T) {
	raised := Settings{MaxTokenLifetime: 10 * time.Hour, OneDate: true, Earlier: []Limit{{IssuedBefore: t0, MaxTokenLifetime: time.Hour, MaxSessionLifetime: MaxCeiling}}}
	table := newTable(t, Policy{Issuers: map[string]Settings{"i": raised}})
	for _, text := range []string{"iss=i,sub=other", "iss=i,team=red", "iss=i,/o/id=7"} {
		carryOut(t, table, Request{Match: match(t, text)}, t0)
	}
	for _, act := range []string{"", `,"act":{"sub":"planner"}`} {
		token := claims(t, fmt.Sprintf(`{"iss":"i","sub":"ann","exp":%d%s}`, t0/1000+1800, act))
		wantStatus(t, "a token without iat"+act, ask(t, table, token, t0), Active)
	}
	token := claims(t, payloadOf(`"iss":"i","sub":"ann",`+nested("coder", "planner")))
	if n := testing.AllocsPerRun(100, func() { table.Check(token, t0) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
