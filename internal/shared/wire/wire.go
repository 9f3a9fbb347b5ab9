// Package wire converts the claims and ids in protobuf requests to the types of package revocation, and reads the
// errors of a node. The protocols, the Go client and the CLI share it, so they agree on what a message means.
package wire

import (
	"errors"
	"math"
	"strings"

	"github.com/revokd/revokd/internal/revocation"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// Match validates the claims in a protobuf Match, and converts them to a [revocation.Match]. Errors are
// *revocation.FieldError.
func Match(m *pb.Match) (none revocation.Match, err error) {
	if m == nil {
		return none, fieldError("match", "missing", "", "claims; an empty match is every token")
	}
	n := len(m.GetClaims()) + len(m.GetIntegers()) + len(m.GetBooleans())
	if n > revocation.MaxMatchClaims {
		return none, fieldError("match", "too_large", "object", "at most 4 claims")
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
		return none, fieldError("match", "conflict", "", "each claim once")
	}

	match, err := revocation.NewMatch(values)
	if iss, ok := match.Get("iss"); ok && iss.Kind() != revocation.KindString {
		return none, fieldError("match.iss", "malformed", iss.Kind().String(), "a string; empty for tokens without iss")
	}
	return match, err
}

// Claim normalizes the string value of a claim in a match. Errors are *revocation.FieldError.
func Claim(name, text string) (revocation.Value, error) {
	text, err := revocation.CleanClaim(name, text)
	if e, ok := errors.AsType[*revocation.FieldError](err); ok {
		e.Field = "match." + name
	}
	return revocation.String(text), err
}

// Who converts the user, session, client, tenant and issuer ids in w. Errors are *revocation.FieldError.
func Who(w *pb.Who) (revocation.Who, error) {
	who, err := RolesOf(w).Who()
	if err == nil && w.GetMatch() != nil {
		who.Match, err = Match(w.GetMatch())
	}
	return who, err
}

// Roles holds the user, session, client and tenant ids of a request as the caller has written them, before
// normalization. An empty id matches any token.
type Roles struct {
	User, Session, Client, Tenant string

	Issuer *string // "" means tokens without iss
}

// RolesOf returns the ids of a message, which must not be nil.
func RolesOf(w *pb.Who) Roles {
	return Roles{w.GetUser(), w.GetSession(), w.GetClient(), w.GetTenant(), w.Issuer}
}

// Who normalizes the ids. Errors are *revocation.FieldError.
func (r Roles) Who() (who revocation.Who, err error) {
	id := func(field, text string) (v revocation.Value) {
		if text != "" && err == nil {
			text, err = revocation.Clean(field, text)
			v = revocation.String(text)
		}
		return v
	}
	who.User = id("who.user", r.User)
	who.Session = id("who.session", r.Session)
	who.Client = id("who.client", r.Client)
	who.Tenant = id("who.tenant", r.Tenant)

	if r.Issuer == nil || err != nil {
		return who, err
	}
	issuer, err := revocation.CleanClaim("iss", *r.Issuer)
	who.Issuer = revocation.String(issuer)
	return who, err
}

// UnknownReason stands for a logout reason that [revocation.ParseReason] does not know. Such a logout still succeeds,
// and its response points out the unknown reason.
const UnknownReason revocation.Reason = math.MaxUint8

// LogoutReason returns the reason with a name such as "password-changed" or REASON_PASSWORD_CHANGED, or UnknownReason.
func LogoutReason(name string) revocation.Reason {
	name = strings.ReplaceAll(strings.ToLower(name), "_", "-")
	reason, err := revocation.ParseReason(strings.TrimPrefix(name, "reason-"))
	if err != nil {
		return UnknownReason
	}
	return reason
}

func fieldError(field, kind, valueKind, limit string) error {
	return &revocation.FieldError{Field: field, Kind: kind, ValueKind: valueKind, Limit: limit}
}

// MatchMessage is the reverse of [Match].
func MatchMessage(m revocation.Match) *pb.Match {
	out := &pb.Match{Claims: map[string]string{}, Integers: map[string]int64{}, Booleans: map[string]bool{}}
	for _, name := range m.Names() {
		v, _ := m.Get(name)
		if text, ok := v.AsString(); ok {
			out.Claims[name] = text
		} else if n, ok := v.AsInt(); ok {
			out.Integers[name] = n
		} else {
			out.Booleans[name] = v == revocation.Bool(true)
		}
	}
	return out
}

// StepSkippedMissingClaim is what the API calls [revocation.StepMissingClaim].
const StepSkippedMissingClaim = "skipped_missing_claim"
