package edge_test

import (
	"fmt"
	"hash/crc32"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/testkit/sweep"
	"github.com/revokd/revokd/internal/token"
	"github.com/revokd/revokd/revocation"
)

// tokenShape says what an application puts into the tokens of a login. Claims are members of a JSON object, with the
// variables of [application.sign]. Every token also has iss and exp.
type tokenShape struct {
	name            string
	access, refresh string // without refresh, a login has no refresh token
	laptop          string // further claims of the access tokens on laptops

	id       string       // the user's id as the application passes it; default: $name
	settings token.Issuer // what the node is told about the tokens
	rotates  bool         // each login has exchanged its first refresh token
	justNow  bool         // the login before the call is the caller's own, and not that of the other device
}

const (
	withSub = `"sub":"$name",`
	withSid = `"sid":"$sid",`
	typed   = `"type":"refresh",`
	jtiIAT  = `"jti":"$jti","iat":$now`
)

var tokenShapes = []tokenShape{
	{name: "sub and sid", access: withSub + withSid + jtiIAT},
	{name: "no sid", access: withSub + jtiIAT},
	{name: "no jti", access: withSub + withSid + `"iat":$now`},
	{name: "no sid or jti", access: withSub + `"iat":$now`, justNow: true},

	{name: "user_id", access: `"user_id":$number,` + withSid + jtiIAT, id: "$number"},
	{name: "numeric sub", access: `"sub":$number,` + withSid + jtiIAT, id: "$number"},
	{name: "object sub", access: `"sub":{"id":$number},` + withSid + jtiIAT, id: "$number"},
	{name: "userID", access: `"userID":$number,` + jtiIAT, id: "$number"},
	{name: "userID and email", access: `"userID":$number,"email":"$name@example.com",` + jtiIAT, id: "$number"},
	{
		name: "userID, email on laptops", access: `"userID":$number,` + jtiIAT, laptop: `,"email":"$name@example.com"`,
		id: "$number",
	},
	{
		name:    "userID, email only in access",
		access:  `"userID":$number,"email":"$name@example.com",` + withSid + jtiIAT,
		refresh: `"userID":$number,` + typed + withSid + jtiIAT, id: "$number",
	},
	{
		name: "userID, email only in refresh", access: `"userID":$number,` + withSid + jtiIAT,
		refresh: `"userID":$number,"email":"$name@example.com",` + typed + withSid + jtiIAT, id: "$number",
	},
	{
		name: "stated session claim", access: withSub + `"device":"$sid",` + jtiIAT,
		settings: token.Issuer{SessionClaim: "device"},
	},
	{
		name: "stated user claim", access: `"sub":"$jti","account":"$name",` + withSid + jtiIAT,
		settings: token.Issuer{UserClaim: "account"},
	},
	{name: "constant sub", access: `"sub":"login","username":"$name",` + jtiIAT},
	{name: "constant sub as the id", access: `"sub":"login","username":"$name",` + jtiIAT, id: "login"},
	{
		name: "constant sub, stated claim", access: `"sub":"login","username":"$name",` + jtiIAT,
		settings: token.Issuer{UserClaim: "username"},
	},

	{name: "typed refresh", access: withSub + withSid + jtiIAT, refresh: withSub + typed + withSid + jtiIAT},
	{name: "untyped refresh", access: withSub + withSid + jtiIAT, refresh: withSub + withSid + jtiIAT},
	{
		name: "untyped refresh that rotates", access: withSub + withSid + `"gen":$gen,` + jtiIAT,
		refresh: withSub + withSid + `"gen":$gen,` + jtiIAT, rotates: true,
	},
	{name: "refresh without user", access: withSub + withSid + jtiIAT, refresh: typed + withSid + jtiIAT},
	{
		name: "refresh without user that rotates", access: withSub + withSid + jtiIAT,
		refresh: withSid + `"gen":$gen,` + jtiIAT, rotates: true,
	},
	{name: "refresh without sid", access: withSub + withSid + jtiIAT, refresh: withSub + typed + jtiIAT},
	{name: "refresh without user or sid", access: withSub + withSid + jtiIAT, refresh: typed + jtiIAT},
	{name: "refresh and access without sid", access: withSub + jtiIAT, refresh: withSub + typed + jtiIAT},
	{name: "untyped refresh without sid", access: withSub + withSid + jtiIAT, refresh: withSub + jtiIAT},

	{name: "short sid", access: withSub + `"sid":$row,` + jtiIAT, refresh: withSub + typed + `"sid":$row,` + jtiIAT},
	{name: "short jti", access: withSub + `"jti":"$serial","iat":$now`},
	{name: "fast clock", access: withSub + withSid + `"jti":"$jti","iat":$fast`},
	{name: "rounded iat", access: withSub + `"jti":"$jti","iat":$rounded`},
	{name: "rounded iat, no jti", access: withSub + `"iat":$rounded`, justNow: true},
	{name: "no iat", access: withSub + withSid + `"jti":"$jti"`},
	{
		name: "no iat, stated lifetime", access: withSub + withSid + `"jti":"$jti"`,
		settings: token.Issuer{LifetimeWithoutIAT: accessLifetime},
	},
}

// A promise says which of Ann's tokens a verb revokes. All other tokens stay active.
type promise func(heldToken) bool

func endsNothing(heldToken) bool        { return false }
func endsAccessToken(t heldToken) bool  { return t.device == phone && t.kind == accessToken }
func endsLogin(t heldToken) bool        { return t.device == phone }
func endsOtherDevices(t heldToken) bool { return t.device == laptop }
func endsAllSoFar(t heldToken) bool     { return t.device != nextLogin }
func endsAll(heldToken) bool            { return true }

// writeVerb is a call for Ann, with its form in each protocol that has it. $access, $refresh and $sid are those of her
// phone, and $id is hers. A shape that lacks one of them has no such cell.
type writeVerb struct {
	name          string
	ends          promise
	waits         bool   // the next login works as soon as the call returns, and not only some seconds later
	before, after string // calls of the API around it, whose results are judged in their own cells

	api, redis, redisKey, oauth string
	client                      func(goCall) (client.Receipt, error)
}

const (
	byToken      = `"token":"$access","verified":$keyless`
	andRefresh   = `,"refreshToken":"$refresh","refreshTokenVerified":$keyless`
	byID         = `"who":{"user":"$id"}`
	everywhere   = `,"scope":"LOGOUT_SCOPE_EVERYWHERE"`
	otherDevices = `,"scope":"LOGOUT_SCOPE_OTHER_DEVICES"`
)

var writeVerbs = []writeVerb{{
	name: "logout", ends: endsLogin, waits: true,
	api: "Logout " + byToken, redis: "TOKEN $access LOGOUT SESSION",
	client: func(c goCall) (client.Receipt, error) { return c.Logout(c.ctx, c.access, c.verified) },
}, {
	name: "logout with refresh", ends: endsLogin, waits: true,
	api: "Logout " + byToken + andRefresh, redis: "TOKEN $access LOGOUT SESSION REFRESH $refresh",
	client: func(c goCall) (client.Receipt, error) { return c.Logout(c.ctx, c.access, c.verified, c.refresh) },
}, {
	name: "logout by refresh", ends: endsLogin,
	api: `Logout "token":"$refresh","verified":$keyless`, redis: "TOKEN $refresh LOGOUT SESSION",
	oauth: "token=$refresh",
}, {
	name: "logout by hinted refresh", ends: endsLogin,
	oauth: "token=$refresh&token_type_hint=refresh_token",
}, {
	name: "everywhere", ends: endsAllSoFar, waits: true,
	api: "Logout " + byToken + everywhere, redis: "TOKEN $access LOGOUT EVERYWHERE",
	client: func(c goCall) (client.Receipt, error) { return c.LogoutEverywhere(c.ctx, c.access, c.verified) },
}, {
	name: "everywhere with refresh", ends: endsAllSoFar, waits: true,
	api: "Logout " + byToken + andRefresh + everywhere, redis: "TOKEN $access LOGOUT EVERYWHERE REFRESH $refresh",
}, {
	name: "everywhere by id", ends: endsAllSoFar, waits: true,
	api: "Logout " + byID + everywhere, redis: "USER $id LOGOUT EVERYWHERE",
	client: func(c goCall) (client.Receipt, error) { return c.LogoutUser(c.ctx, c.who) },
}, {
	name: "other devices", ends: endsOtherDevices, waits: true,
	api: "Logout " + byToken + otherDevices, redis: "TOKEN $access LOGOUT OTHER-DEVICES",
	client: func(c goCall) (client.Receipt, error) { return c.LogoutOtherDevices(c.ctx, c.access, c.verified) },
}, {
	name: "other devices with refresh", ends: endsOtherDevices, waits: true,
	api: "Logout " + byToken + andRefresh + otherDevices, redis: "TOKEN $access LOGOUT OTHER-DEVICES REFRESH $refresh",
}, {
	name: "block", ends: endsAll,
	api:    "Block " + byID,
	client: func(c goCall) (client.Receipt, error) { return c.BlockWho(c.ctx, c.who) },
}, {
	name: "block of a thief", ends: endsAllSoFar, after: "Unblock " + byID,
	api: "Block " + byID + `,"reason":"REASON_CREDENTIAL_STOLEN"`,
	client: func(c goCall) (client.Receipt, error) {
		return c.BlockWho(c.ctx, c.who, client.Because(revocation.ReasonCredentialStolen))
	},
}, {
	name: "unblock", ends: endsNothing, waits: true, before: "Block " + byID,
	api:    "Unblock " + byID,
	client: func(c goCall) (client.Receipt, error) { return c.UnblockWho(c.ctx, c.who) },
}, {
	name: "revoke token", ends: endsAccessToken,
	api: "Revoke " + byToken, redis: "TOKEN $access", redisKey: "blacklist:$access 1", oauth: "token=$access",
	client: func(c goCall) (client.Receipt, error) { return c.RevokeToken(c.ctx, c.access, c.verified) },
}, {
	name: "revoke session", ends: endsLogin,
	api: "Revoke " + byToken + `,"scope":"SCOPE_SESSION"`, redis: "TOKEN $access SCOPE SESSION",
	client: func(c goCall) (client.Receipt, error) { return c.RevokeSession(c.ctx, c.access, c.verified) },
}, {
	name: "revoke session by id", ends: endsLogin,
	api: `Revoke "who":{"session":"$sid"}`, redis: "SESSION $sid",
}, {
	name: "revoke user", ends: endsAllSoFar,
	api: "Revoke " + byToken + `,"scope":"SCOPE_SUBJECT"`, redis: "TOKEN $access SCOPE USER",
}, {
	name: "revoke user by id", ends: endsAllSoFar,
	api: "Revoke " + byID, redis: "USER $id", redisKey: "revoked_before:$id $soon",
	client: func(c goCall) (client.Receipt, error) { return c.RevokeWho(c.ctx, c.who) },
}}

// cells names cells of the table by regular expressions, each for a whole name. An empty one stands for all.
type cells struct{ shapes, verbs, protocols, why string }

const (
	// Verbs that mean all tokens of Ann, or all but those of her phone.
	userLogouts = "(everywhere|other devices).*"
	userWrites  = userLogouts + "|block.*|revoke user.*"

	unlinkedRefresh = ".*refresh.* without .*sid" // no session id ties the tokens of a login together
	namelessRefresh = "refresh without user.*"
)

// impossible has the cells in which no write can keep the promise, so the call must fail. In all others it must
// succeed: otherwise a node that refuses everything would pass.
var impossible = []cells{
	{"constant sub( as the id)?", userWrites, "", "no id selects one user"},
	{"no iat", userLogouts + "|block of a thief|revoke user.*", "", "a cutoff would reject the next login too"},
	{namelessRefresh, userWrites, "", "nothing says whose the refresh tokens are"},
	{unlinkedRefresh, "logout", "", "nothing leads from the access token to the refresh token"},
}

// exempt has the cells in which the result of the call differs from the verdicts. They too fail if that ceases to be
// so. Add one only for a reason of these kinds.
var exempt = []cells{
	// Revoke reaches only what it names.
	{namelessRefresh, "revoke user.*", "", "the refresh tokens do not name the user"},
	{"(untyped )?refresh without (user or )?sid", "revoke session.*", "", "the refresh token names no session"},
	{"constant sub", "revoke user by id", "", "no token has the name as its id, which gets a note"},
	{"fast clock", "revoke user by id", "Redis key.*", "the newest tokens are dated after the stated time"},
	{"untyped refresh", "logout by refresh", "OAuth", "without a type, hint or rotation it may be an access token"},

	// The node has no witness.
	{
		"refresh without user or sid", "logout|everywhere|other devices", "",
		"a token of no known user is a witness only against writes by id",
	},
	{"untyped refresh without sid", "logout", "", "nothing has shown that the second token is a refresh token"},
	{unlinkedRefresh, "logout by (hinted )?refresh", "", "nothing shows which access token is of that login"},

	// A logout keeps only what it was told to keep.
	{
		"(untyped refresh|refresh|refresh and access) without sid", "other devices", "",
		"the phone's refresh token was not passed, and cannot be told from the laptop's",
	},
}

// locksOut has the cells in which the call succeeds, and rejects the next login too.
var locksOut = []cells{
	{"no iat", "revoke user by id", "Redis key.*", "a stated time is taken as it is, and any token may be older"},
}

// reasonIn returns why the list has this cell, or "".
func reasonIn(list []cells, shape, verb, protocol string) string {
	is := func(pattern, name string) bool {
		return pattern == "" || regexp.MustCompile("^(?:"+pattern+")$").MatchString(name)
	}
	for _, c := range list {
		if is(c.shapes, shape) && is(c.verbs, verb) && is(c.protocols, protocol) {
			return c.why
		}
	}
	return ""
}

// A write succeeds exactly if the tokens are afterwards as its verb has promised, whatever their shape and the
// protocol. Even one that fails touches no other user, and does not reject the next login unless it is a block.
func TestWritesKeepTheirPromises(t *testing.T) {
	t.Parallel()
	oneIn := sweep.Size[uint32](t, 8, 1)
	for _, shape := range tokenShapes {
		for _, verb := range writeVerbs {
			for _, p := range writeProtocols {
				for _, keyless := range []bool{false, true} {
					name := fmt.Sprintf("%s/%s/%s", shape.name, verb.name, p.nameIf(keyless))
					if !p.has(&verb, &shape) || crc32.ChecksumIEEE([]byte(name))%oneIn != 0 {
						continue
					}
					t.Run(name, func(t *testing.T) {
						synctest.Test(t, func(t *testing.T) { testPromise(t, &shape, &verb, &p, keyless) })
					})
				}
			}
		}
	}
}

func testPromise(t *testing.T, shape *tokenShape, verb *writeVerb, p *writeProtocol, keyless bool) {
	app := startApplication(t, shape, keyless)
	if verb.before != "" {
		_ = app.callAPI(verb.before)
	}

	began := time.Now()
	err := p.call(app, verb)
	app.Advance(time.Since(began))
	if verb.after != "" {
		_ = app.callAPI(verb.after)
	}
	if !verb.waits {
		app.pass(5 * time.Second)
	}
	app.logIn(ann, nextLogin)

	whyIn := func(list []cells) string { return reasonIn(list, shape.name, verb.name, p.nameIf(keyless)) }
	whyExempt, whyImpossible, ends := whyIn(exempt), whyIn(impossible), verb.ends
	switch {
	case keyless && p.needsKey && p.passesToken(verb):
		whyExempt, whyImpossible = "", "the node cannot verify the token"
	case verb.name == "revoke session" && shape.sid() == "":
		whyImpossible = "the token names no session"
	case whyIn(locksOut) != "":
		whyImpossible, ends = "", endsAll
	}

	var broken []string
	for i, verdict := range app.check(app.tokens) {
		held, want := app.tokens[i], "active"
		if held.user == ann && ends(held) {
			want = "revoked"
		}
		switch {
		case verdict == want:
		case held.user != ann || held.device == nextLogin && want == "active":
			t.Errorf("the call returns %v, and the %s is %s, want active", err, held, verdict)
		default:
			broken = append(broken, fmt.Sprintf("the %s is %s, want %s", held, verdict, want))
		}
	}

	kept, verdicts := len(broken) == 0, strings.Join(slices.Concat([]string{"verdicts:"}, broken), "\n\t")
	switch {
	case whyExempt != "":
		if (err == nil) == kept {
			t.Errorf("the call returns %v, as the verdicts demand; want no exemption (%s)", err, whyExempt)
		}
	case err == nil && !kept:
		t.Errorf("the call succeeds, want an error for these %s", verdicts)
	case err != nil && kept:
		t.Errorf("the call returns %v, want success, because all tokens are as promised", err)
	case err != nil && whyImpossible == "":
		t.Errorf("the call returns %v, want success and other %s", err, verdicts)
	case err == nil && whyImpossible != "":
		t.Errorf("the call keeps its promise, want it listed as possible (%s)", whyImpossible)
	}
}
