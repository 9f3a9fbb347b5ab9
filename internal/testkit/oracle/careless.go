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

// Issuer is the model of an application whose claims need not mean what the RFCs say. Like [App], it judges by what it
// has issued to whom, and never by how an id looks. It holds logouts to three rules:
//
//  1. A logout that was asked for is carried out.
//  2. It hits no other user and no later login.
//  3. If tokens of the user may survive, the caller is told.
type Issuer struct {
	Name    string
	Careful bool          // random ids and one format: only a logout that may miss gets a note
	Rotates bool          // each device has spent its first refresh token
	HangsUp bool          // callers do not wait for the answer
	Lag     time.Duration // the clock is behind, so logins are rejected for this long

	ids    idFormat
	habits []habit
	mixed  bool // a logout may be unable to reach some tokens
	byRow  bool // a logout by id passes the user's row number, which no token has
	hidden bool // session ids repeat, but no token shows it
	global bool // with hidden: all users have the same session id
	twoIDs bool // many users have ids of another format, so a logout by id may seem to miss tokens
	dice   *story
	users  int
	made   int // tokens
}

func newDice(seed, stream uint64) *story { return &story{Rand: rand.New(rand.NewPCG(seed, stream))} }

// The devices of an account.
const (
	thisDevice = iota // it logs out
	otherDevice
	newDevice // it logs in afterwards
)

// Account is a user who logs out once.
type Account struct {
	ID              string     // as the application passes it
	Kind            LogoutKind // empty for a bystander
	Access, Refresh *Issued    // in the request; the driver sets to nil what it does not send
	Tokens          []*Issued

	issuer   *Issuer
	id       any
	row      int
	sessions [3]string
}

// Issued is a token with the facts that its claims may hide.
type Issued struct {
	Token
	Refresh bool

	of         *Account
	device     int
	old, ahead bool
	late       bool    // issued after the logout
	parent     *Issued // the refresh token that was spent for it
}

// Machines returns tokens of services, which belong to no user.
func (i *Issuer) Machines(now time.Time) *Account {
	a := &Account{issuer: i}
	for _, c := range []Claims{
		{"client_id": "billing"}, {"client_id": "billing", "sub": "billing"}, {"service": "cron"},
	} {
		c["iss"], c["jti"], c["scope"] = ShopIssuer, i.dice.uuid(), "read"
		t := &Issued{Token: Token{Name: "a machine token", Claims: c}, of: a}
		framework{}.issue(&t.Token, now.Truncate(time.Second))
		a.Tokens = append(a.Tokens, t)
	}
	return a
}

// NewAccount returns a user with two devices. Many users log in within one second, so times do not tell them apart.
func (i *Issuer) NewAccount(kind LogoutKind, now time.Time) *Account {
	i.users++
	a := &Account{Kind: kind, issuer: i, row: i.users, sessions: [3]string{i.dice.uuid(), i.dice.uuid(), i.dice.uuid()}}
	a.id, a.ID = i.ids(a.row)
	if i.byRow {
		a.ID = fmt.Sprint(a.row)
	}
	for device, age := range i.dice.Perm(2) {
		at := now.Add(-time.Duration(age)*time.Minute - time.Second)
		a.issue("earlier token", Issued{device: device, old: true}, at.Add(-10*time.Minute), nil)
		access, refresh := a.pair("", Issued{device: device}, at, nil)
		if device == thisDevice && kind != LogoutUser {
			a.Access, a.Refresh = access, refresh
		}
	}
	return a
}

// Renew issues the successors of a refresh token. next has the claims that its rotation has returned.
func (a *Account) Renew(spent *Issued, next Claims, now time.Time) {
	a.pair("renewed ", Issued{device: spent.device, parent: spent}, now, next)
}

// Login issues the tokens of a new session. If the session that was logged out has an id of its own, that gets another
// token too, as from a renewal that has overlapped the logout.
func (a *Account) Login(now time.Time) {
	access, _ := a.pair("", Issued{device: newDevice, late: true}, now, nil)
	if a.Kind == LogoutSession && a.Access != nil && a.Access.Claims["sid"] != access.Claims["sid"] {
		a.issue("late token", Issued{late: true}, now, nil)
	}
}

func (a *Account) pair(prefix string, t Issued, at time.Time, next Claims) (access, refresh *Issued) {
	access = a.issue(prefix+"access token", t, at, next)
	t.Refresh = true
	return access, a.issue(prefix+"refresh token", t, at, next)
}

func (a *Account) issue(name string, t Issued, at time.Time, next Claims) *Issued {
	i, lifetime := a.issuer, Lifetime/2
	i.made++
	t.Name = "the " + name + " of " + []string{"this device", "the other device", "the next login"}[t.device]
	t.of, t.Issued = a, At(at.Truncate(time.Second))
	t.Claims = Claims{"iss": ShopIssuer, "sub": a.id, "sid": a.sessions[t.device], "jti": i.dice.uuid()}
	if t.Refresh {
		mark := pick(i.dice, [2]string{"token_type", "refresh"}, [2]string{"typ", "Refresh"},
			[2]string{"type", "refresh_token"}, [2]string{"tokenType", "REFRESH"}, [2]string{"token_use", "refresh"})
		t.Claims[mark[0]], lifetime = mark[1], Lifetime*3/4
	}
	for _, h := range i.habits {
		h(&t)
	}
	maps.Copy(t.Claims, next)
	t.Claims["iat"], t.Claims["exp"] = t.Issued.From.Unix(), t.Issued.From.Add(lifetime).Unix()
	t.Text = Sign("JWT", t.Claims)
	a.Tokens = append(a.Tokens, &t)
	return &t
}

// LockedOut returns the token of a login that may be rejected until a withdrawal, or nil. That is allowed only after
// the logout of a session whose id repeats, if the request does not show that.
func (a *Account) LockedOut(now time.Time) *Issued {
	if a.Kind != LogoutSession {
		return nil
	}
	nameless := a.Access == nil && a.Refresh.Claims["sub"] == nil && a.Refresh.Claims["sid"] == a.id
	if !a.issuer.hidden && !nameless {
		return nil
	}
	t := a.issue("access token", Issued{device: newDevice}, now, nil)
	a.Tokens = a.Tokens[:len(a.Tokens)-1] // the rules say nothing about it
	return t
}

// MayMiss reports whether the logout may fail, or warn that tokens survive. Even with a careful issuer, a token without
// a session does not lead to its refresh token.
func (a *Account) MayMiss() bool {
	return a.issuer.mixed || a.issuer.twoIDs && a.Kind == LogoutUser ||
		a.Kind == LogoutSession && a.Refresh == nil && a.Access.Claims["sid"] == nil
}

// Demand is what the rules say about a token. Each names the rule that another verdict breaks.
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
	case a.issuer.global && t.Claims["sid"] != nil: // these look like one session, which a withdrawal leaves revoked
		return MustEnd
	case a.Kind == "":
		return MustStay
	case a.Kind == LogoutSession:
		return a.afterSession(t, sent, inSession)
	case a.Kind == LogoutOtherDevices && t.device == thisDevice:
		if sent || inSession && t.Claims["sid"] == a.sessions[thisDevice] {
			return MustStay
		}
		return Anything // only a random session id is sure to exempt more than the request has
	case !sent && (t.ahead || t.Claims["sub"] != a.id || a.Kind == LogoutUser && a.issuer.byRow):
		return EndOrWarn
	}
	return MustEnd
}

func (a *Account) afterSession(t *Issued, sent, inSession bool) Demand {
	switch {
	case t.device == otherDevice && inSession && a.issuer.hidden:
		return Anything
	case t.device == otherDevice && inSession:
		return StayOrNotice
	case t.device == otherDevice:
		return MustStay
	case sent, t.parent != nil && t.parent == a.Refresh:
		return MustEnd
	case inSession && t.Claims["sid"] == a.sessions[thisDevice]:
		return MustEnd
	case inSession && !t.late && !a.issuer.mixed:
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
	d, user := a.Demand(t), slices.Contains(ids.Roles, User) && t.Claims["sub"] != nil
	own := slices.Contains(ids.Roles, Session) || ids.JTI && t.Claims["sid"] == nil
	switch {
	case d == MustStay && (a.Kind == "" || t.device == newDevice) && (user || a.issuer.Careful),
		a.Kind == LogoutSession && t == a.Access && own,
		d == MustEnd && (a.Kind == LogoutEverywhere || a.Kind == LogoutUser) && user && !t.ahead:
		return d
	}
	return Anything
}
