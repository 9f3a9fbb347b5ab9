package oracle

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"time"
)

// LogoutKind is a way to log out.
type LogoutKind string

// The kinds of logout. The last is the only one that need not wait for the next login.
const (
	LogoutSession      LogoutKind = "Logout"
	LogoutEverywhere   LogoutKind = "LogoutEverywhere"
	LogoutOtherDevices LogoutKind = "LogoutOtherDevices"
	LogoutUser         LogoutKind = "LogoutUser"
	RevokeUser         LogoutKind = "RevokeWho"
)

// App models an application whose users log out. It never reads the user from a token, as the product must: it
// remembers to which user and device it has issued each one.
type App struct {
	Form
	seed              uint64
	dateClaim         string // the claim with the time of issue, or empty
	jti, sid, refresh bool   // whether tokens have a jti and a sid, and whether there are refresh tokens
}

// Flags returns the flags that the nodes of the application have.
func (a *App) Flags() (flags []string) {
	if a.UserClaim != "" {
		flags = append(flags, "--user-claim", a.UserClaim)
	}
	if a.dateClaim == "" && !a.undated {
		flags = append(flags, "--token-lifetime", Lifetime.String())
	}
	return flags
}

// Person is a user with two devices, who logs out once.
type Person struct {
	ID   string     // the user id that the application passes to a logout
	Kind LogoutKind // empty for a user who does not log out
	// Token and Refresh are in the request that logs out. Refresh is empty if the application has no refresh tokens.
	Token, Refresh string
	Tokens         []Held

	app    *App
	number int
}

// Held is a token that a person holds.
type Held struct {
	Name   string // for reports
	Claims Claims
	Text   string

	device int // 0 is the one that logs out
}

// People returns a person for each kind of logout, and before and after them one who does not log out. Each has current
// and earlier tokens on two devices.
func (a *App) People(now time.Time) []*Person {
	r := rand.New(rand.NewPCG(a.seed, 0))
	kinds := []LogoutKind{LogoutSession, LogoutEverywhere, LogoutOtherDevices, LogoutUser, RevokeUser}
	r.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })

	first := 100 + r.IntN(890)
	var people []*Person
	for i, kind := range append(append([]LogoutKind{""}, kinds...), "") {
		p := &Person{Kind: kind, app: a, number: first + i}
		_, p.ID = a.id(p.number)
		for device, age := range r.Perm(2) {
			name := []string{"this device", "the other device"}[device]
			at := now.Add(-time.Duration(age) * time.Minute)
			if a.claim == "" { // only the time tells these tokens from those of other people
				at = at.Add(-time.Duration(i+1) * time.Second)
			}

			p.Tokens = append(p.Tokens, p.issue("the earlier token of "+name, device, at.Add(-5*time.Minute), false))
			access := p.issue("the token of "+name, device, at, false)
			refresh := Held{}
			p.Tokens = append(p.Tokens, access)
			if a.refresh {
				refresh = p.issue("the refresh token of "+name, device, at, true)
				p.Tokens = append(p.Tokens, refresh)
			}
			if device == 0 {
				p.Token, p.Refresh = access.Text, refresh.Text
			}
		}
		people = append(people, p)
	}
	return people
}

// Login returns the token of a new session.
func (p *Person) Login(now time.Time) Held { return p.issue("the next login", 2, now, false) }

func (p *Person) issue(name string, device int, at time.Time, refresh bool) Held {
	a := p.app
	c := Claims{}
	if a.extraClaims != nil {
		c = a.extraClaims(p.number)
	}

	c["exp"] = at.Add(Lifetime).Unix()
	if refresh {
		c["token_type"] = "refresh"
	}
	if a.dateClaim != "" {
		c[a.dateClaim] = at.Unix()
		if refresh { // tokens of two lifetimes need a date
			c["exp"] = at.Add(7 * 24 * time.Hour).Unix()
		}
	}

	if a.claim != "" {
		value, _ := a.id(p.number)
		c.put(a.claim, value)
	}
	if a.sid {
		c["sid"] = randomID(a.seed, p.number, device)
	}
	if a.jti {
		c["jti"] = randomID(a.seed, p.number, device, at.Unix(), refresh)
	}
	return Held{Name: name, Claims: c, Text: Sign("JWT", c), device: device}
}

// randomID returns an id that looks random, and is the same for the same parts.
func randomID(parts ...any) string {
	return fmt.Sprintf("%.16x", sha256.Sum256(fmt.Appendln(nil, parts...)))
}

// MayFail reports whether the person's logout may report a failure.
func (p *Person) MayFail() bool {
	byID := p.Kind == LogoutUser || p.Kind == RevokeUser
	promised := p.app.Ordinary || p.Kind == LogoutSession || byID && p.app.byID
	return !promised
}

// Revoked reports whether one of p.Tokens is revoked after a logout that has succeeded. If not, it is active.
func (p *Person) Revoked(t Held) bool {
	here := t.Text == p.Token || t.Text == p.Refresh || p.app.sid && t.device == 0
	switch p.Kind {
	case "":
		return false
	case LogoutSession:
		return here
	case LogoutOtherDevices:
		return !here
	}
	return true
}
