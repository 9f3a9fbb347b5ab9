// Package wire converts the names in a request to matches. The node and the Go client both use it, so they agree on
// what a request means.
package wire

import (
	"errors"

	pb "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// Match converts the claims of a message. Errors are *revocation.FieldError.
func Match(m *pb.Match) (none revocation.Match, err error) {
	if m == nil {
		return none, refuse("match", "missing", "", "claims; an empty match is every token")
	}
	n := len(m.GetClaims()) + len(m.GetIntegers()) + len(m.GetBooleans())
	if n > revocation.MaxMatchClaims {
		return none, refuse("match", "too_large", "object", "at most 4 claims")
	}
	values := make(map[string]revocation.Value, n)
	for name, text := range m.GetClaims() {
		if values[name], err = Claim(name, text); err != nil {
			return none, err
		}
	}
	for name, v := range m.GetIntegers() {
		values[name] = revocation.Int(v)
	}
	for name, v := range m.GetBooleans() {
		values[name] = revocation.Bool(v)
	}
	if len(values) < n {
		return none, refuse("match", "conflict", "", "each claim once")
	}
	match, err := revocation.NewMatch(values)
	if iss, ok := match.Get("iss"); ok && iss.Kind() != revocation.KindString {
		return none, refuse("match.iss", "malformed", iss.Kind().String(), "a string; empty for tokens without iss")
	}
	return match, err
}

// Claim cleans the text of a claim in a match. Errors are *revocation.FieldError.
func Claim(name, text string) (revocation.Value, error) {
	text, err := revocation.CleanClaim(name, text)
	if e, ok := errors.AsType[*revocation.FieldError](err); ok {
		e.Field = "match." + name
	}
	return revocation.String(text), err
}

// Who converts the ids of a message. Errors are *revocation.FieldError.
func Who(w *pb.Who) (revocation.Who, error) {
	who, err := RolesOf(w).Who()
	if err == nil && w.GetMatch() != nil {
		who.Match, err = Match(w.GetMatch())
	}
	return who, err
}

// Roles has ids as a caller has written them. Empty ids are not compared.
type Roles struct {
	User, Session, Client, Tenant string

	Issuer *string // "" means tokens without iss
}

// RolesOf returns the ids of a message, which must not be nil.
func RolesOf(w *pb.Who) Roles {
	return Roles{w.GetUser(), w.GetSession(), w.GetClient(), w.GetTenant(), w.Issuer}
}

// Who cleans the ids. Errors are *revocation.FieldError.
func (r Roles) Who() (who revocation.Who, err error) {
	id := func(field, text string) (v revocation.Value) {
		if text != "" && err == nil {
			text, err = revocation.Clean(field, text)
			v = revocation.String(text)
		}
		return v
	}
	who.User, who.Session = id("who.user", r.User), id("who.session", r.Session)
	who.Client, who.Tenant = id("who.client", r.Client), id("who.tenant", r.Tenant)
	if r.Issuer == nil || err != nil {
		return who, err
	}
	issuer, err := revocation.CleanClaim("iss", *r.Issuer)
	who.Issuer = revocation.String(issuer)
	return who, err
}

func refuse(field, kind, valueKind, limit string) error {
	return &revocation.FieldError{Field: field, Kind: kind, ValueKind: valueKind, Limit: limit}
}
