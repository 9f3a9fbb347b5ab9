package oracle

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"
)

// ShopIssuer is the iss of every [Issuer].
const ShopIssuer = "https://shop.test"

// Issuer models an application that may misuse the standard claims, for example by putting the user id into sid. Like
// [App], it derives the expected verdicts from its record of who got which token. It checks three rules for logouts:
//
//  1. A logout that was asked for is carried out.
//  2. It hits no other user and no later login.
//  3. If tokens of the user may survive, the caller is told.
type Issuer struct {
	Name    string
	Careful bool          // ids are random and have one format, so only a logout that may miss tokens gets a note
	Rotates bool          // each device has spent its first refresh token
	HangsUp bool          // callers do not wait for the answer
	Lag     time.Duration // the clock is behind, so logins are rejected for this long

	ids            idFormat
	quirks         []quirk
	mayMissTokens  bool   // a logout may be unable to reach some tokens
	logoutByRow    bool   // a logout by id passes the user's row number, which no token has
	hiddenSIDReuse bool   // session ids repeat, but no token shows it
	sharedSID      bool   // with hiddenSIDReuse: all users have the same session id
	twoIDFormats   bool   // many users have ids of another format, so a logout by id may seem to miss tokens
	random         *story // used only as a source of random values
	users          int    // the number of accounts created
	tokenCount     int    // the number of tokens issued
}

func newRandom(seed, stream uint64) *story { return &story{Rand: rand.New(rand.NewPCG(seed, stream))} }

// The devices of an account.
const (
	thisDevice  = iota // the device that logs out
	otherDevice        // another device of the same user
	newDevice          // the device that logs in after the logout
)

// Account is a user who logs out once.
type Account struct {
	ID              string     // the user id that the application passes to a logout
	Kind            LogoutKind // empty for a user who does not log out
	Access, Refresh *Issued    // the tokens in the logout request; the test sets those to nil that it does not send
	Tokens          []*Issued

	issuer   *Issuer
	id       any
	row      int
	sessions [3]string
}

// Issued is a token together with its true owner and device, which its claims may not reveal.
type Issued struct {
	Token
	Refresh bool

	account    *Account
	device     int
	old, ahead bool    // issued before the device's current tokens; dated by a clock that is ahead
	late       bool    // issued after the logout
	parent     *Issued // the refresh token that was spent for it
}

// Machines returns tokens of services, which belong to no user.
func (i *Issuer) Machines(now time.Time) *Account {
	a := &Account{issuer: i}
	for _, c := range []Claims{
		{"client_id": "billing"}, {"client_id": "billing", "sub": "billing"}, {"service": "cron"},
	} {
		c["iss"] = ShopIssuer
		c["jti"] = i.random.uuid()
		c["scope"] = "read"
		t := &Issued{Token: Token{Name: "a machine token", Claims: c}, account: a}
		framework{}.issue(&t.Token, now.Truncate(time.Second))
		a.Tokens = append(a.Tokens, t)
	}
	return a
}

// NewAccount returns a user with two devices. Many users log in within one second, so times do not tell them apart.
func (i *Issuer) NewAccount(kind LogoutKind, now time.Time) *Account {
	i.users++
	a := &Account{
		Kind: kind, issuer: i, row: i.users, sessions: [3]string{i.random.uuid(), i.random.uuid(), i.random.uuid()},
	}
	a.id, a.ID = i.ids(a.row)
	if i.logoutByRow {
		a.ID = fmt.Sprint(a.row)
	}

	for device, age := range i.random.Perm(2) {
		at := now.Add(-time.Duration(age)*time.Minute - time.Second)
		a.issue("earlier token", Issued{device: device, old: true}, at.Add(-10*time.Minute), nil)
		access, refresh := a.issuePair("", Issued{device: device}, at, nil)
		if device == thisDevice && kind != LogoutUser {
			a.Access, a.Refresh = access, refresh
		}
	}
	return a
}

// Renew issues the successors of a refresh token. next has the claims that its rotation has returned.
func (a *Account) Renew(spent *Issued, next Claims, now time.Time) {
	a.issuePair("renewed ", Issued{device: spent.device, parent: spent}, now, next)
}

// Login issues the tokens of a new session. If the logged-out session has a unique id, Login issues another token for
// that session too, as a refresh that races with the logout would.
func (a *Account) Login(now time.Time) {
	access, _ := a.issuePair("", Issued{device: newDevice, late: true}, now, nil)
	if a.Kind == LogoutSession && a.Access != nil && a.Access.Claims["sid"] != access.Claims["sid"] {
		a.issue("late token", Issued{late: true}, now, nil)
	}
}

func (a *Account) issuePair(prefix string, t Issued, at time.Time, next Claims) (access, refresh *Issued) {
	access = a.issue(prefix+"access token", t, at, next)
	t.Refresh = true
	return access, a.issue(prefix+"refresh token", t, at, next)
}

// issue completes and signs the token t, and adds it to a.Tokens. The claims in next override all but its times.
func (a *Account) issue(name string, t Issued, at time.Time, next Claims) *Issued {
	i := a.issuer
	lifetime := Lifetime / 2
	i.tokenCount++
	t.Name = "the " + name + " of " + []string{"this device", "the other device", "the next login"}[t.device]
	t.account = a
	t.Issued = At(at.Truncate(time.Second))
	t.Claims = Claims{"iss": ShopIssuer, "sub": a.id, "sid": a.sessions[t.device], "jti": i.random.uuid()}
	if t.Refresh {
		mark := pick(i.random, [2]string{"token_type", "refresh"}, [2]string{"typ", "Refresh"},
			[2]string{"type", "refresh_token"}, [2]string{"tokenType", "REFRESH"}, [2]string{"token_use", "refresh"})
		t.Claims[mark[0]] = mark[1]
		lifetime = Lifetime * 3 / 4
	}

	for _, apply := range i.quirks {
		apply(&t)
	}
	maps.Copy(t.Claims, next)

	t.Claims["iat"] = t.Issued.From.Unix()
	t.Claims["exp"] = t.Issued.From.Add(lifetime).Unix()
	t.Text = Sign("JWT", t.Claims)
	a.Tokens = append(a.Tokens, &t)
	return &t
}

// LockedOut returns the token of a new login if the nodes may reject it until the logout is withdrawn, and otherwise
// nil. They may do so only if the logged-out session id is reused, and the logout request did not reveal that.
func (a *Account) LockedOut(now time.Time) *Issued {
	if a.Kind != LogoutSession {
		return nil
	}
	nameless := a.Access == nil && a.Refresh.Claims["sub"] == nil && a.Refresh.Claims["sid"] == a.id
	if !a.issuer.hiddenSIDReuse && !nameless {
		return nil
	}
	t := a.issue("access token", Issued{device: newDevice}, now, nil)
	a.Tokens = a.Tokens[:len(a.Tokens)-1] // take it out again, because the three rules do not apply to it
	return t
}

// MayMiss reports whether the logout may fail, or warn that tokens survive. That can happen even with a careful issuer:
// a node cannot find the refresh token that belongs to an access token without a session id.
func (a *Account) MayMiss() bool {
	return a.issuer.mayMissTokens || a.issuer.twoIDFormats && a.Kind == LogoutUser ||
		a.Kind == LogoutSession && a.Refresh == nil && a.Access.Claims["sid"] == nil
}

// Demand is the verdict that the rules of [Issuer] require for a token. Its text names the rule, for failure messages.
type Demand string

// The demands.
const (
	Anything     Demand = ""
	MustEnd      Demand = "rule 1: the logout must revoke"
	MustStay     Demand = "rule 2: the logouts must not hit"
	StayOrNotice Demand = "rule 2: without a note, the logout must not hit"
	EndOrWarn    Demand = "rule 3: without a warning, the logout must revoke"
)

// Demand returns what must hold for one of a.Tokens, after all accounts of the issuer have logged out.
func (a *Account) Demand(t *Issued) Demand {
	sent := t == a.Access || t == a.Refresh
	inSession := t.inSessionOf(a.Access) || t.inSessionOf(a.Refresh)
	switch {
	case t.device == newDevice:
		return MustStay
	case a.issuer.sharedSID && t.Claims["sid"] != nil: // these look like one session, which a withdrawal leaves revoked
		return MustEnd
	case a.Kind == "":
		return MustStay
	case a.Kind == LogoutSession:
		return a.demandAfterSessionLogout(t, sent, inSession)
	case a.Kind == LogoutOtherDevices && t.device == thisDevice:
		if sent || inSession && t.Claims["sid"] == a.sessions[thisDevice] {
			return MustStay
		}
		return Anything // tokens that were not in the request are sure to be exempt only with a random session id
	case !sent && (t.ahead || t.Claims["sub"] != a.id || a.Kind == LogoutUser && a.issuer.logoutByRow):
		return EndOrWarn
	}
	return MustEnd
}

// demandAfterSessionLogout is [Account.Demand] after the logout of one session. sent says that t was in the logout
// request, and inSession that it has the session id of a token that was.
func (a *Account) demandAfterSessionLogout(t *Issued, sent, inSession bool) Demand {
	switch {
	case t.device == otherDevice && inSession && a.issuer.hiddenSIDReuse:
		return Anything
	case t.device == otherDevice && inSession:
		return StayOrNotice
	case t.device == otherDevice:
		return MustStay
	case sent, t.parent != nil && t.parent == a.Refresh:
		return MustEnd
	case inSession && t.Claims["sid"] == a.sessions[thisDevice]:
		return MustEnd
	case inSession && !t.late && !a.issuer.mayMissTokens:
		return MustEnd
	case inSession, t.Refresh:
		return EndOrWarn
	}
	return Anything // without a session, the manual promises nothing for other access tokens
}

func (t *Issued) inSessionOf(other *Issued) bool {
	return other != nil && t.Claims["sid"] != nil && fmt.Sprint(t.Claims["sid"]) == fmt.Sprint(other.Claims["sid"])
}

// DemandByIDs is [Account.Demand] for a lookup by some of the token's ids.
func (a *Account) DemandByIDs(t *Issued, ids *IDs) Demand {
	d := a.Demand(t)
	user := slices.Contains(ids.Roles, User) && t.Claims["sub"] != nil
	own := slices.Contains(ids.Roles, Session) || ids.JTI && t.Claims["sid"] == nil
	switch {
	case d == MustStay && (a.Kind == "" || t.device == newDevice) && (user || a.issuer.Careful),
		a.Kind == LogoutSession && t == a.Access && own,
		d == MustEnd && (a.Kind == LogoutEverywhere || a.Kind == LogoutUser) && user && !t.ahead:
		return d
	}
	return Anything
}
