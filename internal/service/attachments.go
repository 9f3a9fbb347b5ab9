package service

import (
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/revocation"
)

// Wanted asks for the attachment (the stored Redis value) of a revocation that a check has found. A connection can
// reuse one Wanted for many lookups.
type Wanted struct {
	revocation.Lookup // Attached fills in Issuers

	Token  *revocation.Claims // the token that was checked; nil for a lookup by ids
	Caller *access.Caller

	policy *revocation.Policy // the policy whose issuer names are cached in the field names
	names  []string
	one    [1]string
}

// Attached returns the value that was stored with a revocation.
func (c *Checker) Attached(w *Wanted) revocation.Attached {
	policy := c.replica.Policy()
	granted, limited := w.Caller.GrantedIssuer()
	switch {
	case policy.Together:
		w.Issuers = nil
	case w.Token != nil:
		w.one[0], _ = policy.KnownIssuer(w.Token.Issuer())
		w.Issuers = w.one[:]
	case limited:
		name, _ := granted.AsString()
		w.one[0], _ = policy.KnownIssuer(name)
		w.Issuers = w.one[:]
	default:
		if w.policy != policy {
			w.policy, w.names = policy, policy.IssuerNames()
		}
		w.Issuers = w.names
	}
	a := c.replica.Attached(&w.Lookup)
	if a.Found && !a.Usual || w.Token == nil || w.Rule.Tagged {
		return a
	}
	_, steps := c.replica.Explain(w.Token) // a cutoff may have matched before the rule that has the value
	if i := slices.IndexFunc(steps, func(s revocation.Step) bool { return s.Found != nil && s.Found.Tagged }); i >= 0 {
		w.Rule = *steps[i].Found
		return c.replica.Attached(&w.Lookup)
	}
	return a
}

// confine stops a caller whose grant covers only part of an issuer, such as a tenant, from overwriting the Redis values
// of other callers. Such a caller must revoke by token, and the Redis key must contain that token.
func confine(o *WriteRequest, r *revocation.Request) error {
	if r.Attachment == nil || !slices.ContainsFunc(r.Within.Names(), func(name string) bool { return name != "iss" }) {
		return nil
	}
	if o.Target != ByToken || r.IssuedBefore != 0 || !strings.Contains(r.Attachment.Name, o.Token) {
		return admission.ErrGrant
	}
	own := *r.Attachment
	own.Usual, r.Attachment = "", &own
	return nil
}

// MaxAttached limits the total bytes of the attachments (Redis values) in one write, so that their records fit in it.
const MaxAttached = 128 << 10

// Fitting returns how many of the first items fit into one write. size returns the bytes of an item's attachment.
func Fitting[T any](items []T, size func(*T) int) int {
	n, room := min(len(items), MaxWrites), MaxAttached
	for i := range n {
		room -= size(&items[i])
		if room < 0 {
			return max(i, 1)
		}
	}
	return n
}
