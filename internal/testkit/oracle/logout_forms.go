package oracle

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
)

// Form is how the tokens of one application name their user.
type Form struct {
	Name      string
	UserClaim string // for --user-claim, or empty
	// Ordinary says that the manual promises that logouts of a user work. For other forms a logout may return an error,
	// but must not silently miss tokens.
	Ordinary bool

	byID        bool   // the manual promises logouts by id, but not by token
	claim       string // a name or a path; empty if the tokens name no user
	id          idFormat
	extraClaims func(n int) Claims // further claims of user number n; may be nil
	undated     bool               // the tokens do not say when they were issued, and the node has no --token-lifetime
}

// idFormat returns the id of user number n: as tokens have it, and as the application passes it to a logout.
// Consecutive users have ids that are easy to confuse.
type idFormat func(n int) (value any, text string)

func stringIDs(format string) idFormat {
	return func(n int) (any, string) { return fmt.Sprintf(format, n), fmt.Sprintf(format, n) }
}

func numberIDs(inToken, passed string) idFormat {
	return func(n int) (any, string) { return json.Number(fmt.Sprintf(inToken, n)), fmt.Sprintf(passed, n) }
}

// objectIDs returns a format whose ids are JSON objects. member holds the id, and each of others the next user's id.
func objectIDs(member string, others ...string) idFormat {
	return func(n int) (any, string) {
		object := Claims{member: n}
		for _, name := range others {
			object[name] = n + 1
		}
		return object, strconv.Itoa(n)
	}
}

// twoNumberIDs is a format whose ids are JSON objects with two numbers. The second is not the id of any user, because a
// logout of that user would make the token unknown.
func twoNumberIDs(n int) (any, string) { return Claims{"no": n, "org": n + 1000}, strconv.Itoa(n) }

func listIDs(n int) (any, string) { return []string{fmt.Sprint("u", n)}, fmt.Sprint("u", n) }

// mixedCaseIDs gives two users ids that differ only in case.
func mixedCaseIDs(n int) (any, string) { return stringIDs([]string{"ann%d", "Ann%d"}[n%2])(n / 2) }

func email(n int) Claims { return Claims{"email": fmt.Sprintf("u%d@shop.test", n)} }

var (
	integers = numberIDs("%d", "%d")
	uuids    = stringIDs("7c9e6679-7425-40de-944b-e07fc1f90%03d")
	plainIDs = []idFormat{
		integers, stringIDs("%d"), uuids, mixedCaseIDs, stringIDs("u%d@shop.test"), stringIDs("auth0|%d"),
	}
)

// fallbackClaims stand in for sub, according to docs/api/who.md.
var fallbackClaims = strings.Fields(`user_id userId uid _id id /user/id /user/_id nameid
	http://schemas.xmlsoap.org/ws/2005/05/identity/claims/nameidentifier username unique_name
	http://schemas.xmlsoap.org/ws/2005/05/identity/claims/name email userID UserId UserID userid /data/user/id
	/https:~1~1hasura.io~1jwt~1claims/x-hasura-user-id user_name userName Username identity`)

// forms lists the ways to name a user that are tested. Their formats assume user numbers of three digits.
var forms = []Form{
	{Name: "integer", claim: "sub", id: integers, Ordinary: true},
	{Name: "string", claim: "sub", id: mixedCaseIDs, Ordinary: true},
	{Name: "UUID", claim: "sub", id: uuids, Ordinary: true},
	{Name: "beyond 53 bits", claim: "sub", id: numberIDs("1234567890123456%d", "1234567890123456%d"), Ordinary: true},
	{Name: "sub and email", claim: "sub", id: integers, extraClaims: email, Ordinary: true},
	{Name: "ID with flag", claim: "ID", id: integers, UserClaim: "ID", Ordinary: true},
	{Name: "nested with flag", claim: "/who/no", id: uuids, UserClaim: "/who/no", Ordinary: true},
	{Name: "object with flag", claim: "sub", id: objectIDs("no", "id"), UserClaim: "/sub/no", Ordinary: true},
	{
		Name: "account and email with flag", claim: "account", id: integers, extraClaims: email, UserClaim: "account",
		Ordinary: true,
	},
	{
		Name: "constant sub with flag", claim: "user_id", id: integers, UserClaim: "user_id", Ordinary: true,
		extraClaims: func(int) Claims { return Claims{"sub": "access"} },
	},

	{Name: "whole float", claim: "sub", id: numberIDs("%d.0", "%d"), byID: true},
	{Name: "object", claim: "sub", id: objectIDs("id"), byID: true},
	// Without the flag, a logout of the user whose id equals org makes the token unknown: see unusual-tokens.md.
	{Name: "object with id and org", claim: "sub", id: objectIDs("id", "org"), UserClaim: "/sub/id", byID: true},
	{Name: "ID", claim: "ID", id: integers},
	{Name: "account", claim: "account", id: uuids},
	{Name: "account and email", claim: "account", id: integers, extraClaims: email},
	{Name: "nested", claim: "/who/no", id: mixedCaseIDs},
	{Name: "no user", id: integers},
	{Name: "wrong flag", claim: "ID", id: integers, UserClaim: "account"},
	{Name: "undated", claim: "sub", id: integers, undated: true},
	{Name: "object without id", claim: "sub", id: objectIDs("no")},
	{Name: "object with two numbers", claim: "sub", id: twoNumberIDs},
	{Name: "list", claim: "sub", id: listIDs},
	{Name: "fraction", claim: "sub", id: numberIDs("7.%d1", "7.%d1")},
	{Name: "beyond 64 bits", claim: "sub", id: numberIDs("123456789012345678901%d", "123456789012345678901%d")},
	{Name: "large float", claim: "sub", id: numberIDs("1.%de30", "1.%de30")},
	{Name: "id printed as a float", claim: "sub", id: numberIDs("12345%d1", "1.2345%d1e+08")},
	{Name: "id that has lost digits", claim: "sub", id: numberIDs("1%d567890123456789", "1.%d5678901234568e+18")},
}

// NewApps returns an application for each form. The seed chooses the ids and the other claims.
func NewApps(seed uint64) []*App {
	r := rand.New(rand.NewPCG(seed, 44))
	all := append([]Form(nil), forms...)
	for _, claim := range fallbackClaims {
		name := "fallback " + strings.ReplaceAll(claim, "/", ".")
		all = append(all, Form{Name: name, claim: claim, id: plainIDs[r.IntN(len(plainIDs))], Ordinary: true})
	}

	// There are 24 combinations of jti, sid, refresh tokens and the date claim. Spread them over the forms.
	var apps []*App
	traits := r.Perm(24)
	for i, form := range all {
		t := traits[i%len(traits)]
		a := &App{
			Form: form, seed: r.Uint64(), jti: t&1 != 0, sid: t&2 != 0, refresh: t&4 != 0,
			dateClaim: []string{"iat", "orig_iat", ""}[t/8],
		}
		switch {
		case form.undated:
			a.dateClaim = ""
		case form.claim == "identity": // it names the user only in the tokens of gin-jwt
			a.dateClaim = "orig_iat"
		}
		apps = append(apps, a)
	}
	return apps
}

// put sets a claim, which may be named by a path.
func (c Claims) put(name string, value any) {
	path, nested := strings.CutPrefix(name, "/")
	if !nested {
		c[name] = value
		return
	}

	first, rest, deeper := strings.Cut(path, "/")
	if deeper {
		inner := Claims{}
		inner.put("/"+rest, value)
		value = inner
	}
	c[strings.ReplaceAll(first, "~1", "/")] = value
}
