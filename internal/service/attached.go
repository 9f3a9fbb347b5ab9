package service

import (
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/revocation"
)

// Wanted asks for the attachment of a revocation that a check has found. A connection can use one again and again.
type Wanted struct {
	revocation.Lookup // without Issuers

	Token  *revocation.Claims // that was checked; nil for ids
	Caller *access.Caller

	policy *revocation.Policy // issuers was read from this policy
	names  []string
	one    [1]string
}

// Attached returns the value that was stored with a revocation. The replica must be one that can judge [IDs].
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
	a := c.table.Attached(&w.Lookup)
	if a.Found && !a.Usual || w.Token == nil || w.Rule.Tagged {
		return a
	}
	_, steps := c.table.Explain(w.Token) // the check may have ended at another rule, such as the cutoff of the user
	if i := slices.IndexFunc(steps, func(s revocation.Step) bool { return s.Found != nil && s.Found.Tagged }); i >= 0 {
		w.Rule = *steps[i].Found
		return c.table.Attached(&w.Lookup)
	}
	return a
}

// confine keeps a writer that is limited to a part of an issuer, such as a tenant, from the values of others. Its names
// must have the token that it revokes.
func confine(o *Order, r *revocation.Request) error {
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

// MaxAttached is how many bytes the attachments of one write should have together. Their records then fit into it.
const MaxAttached = 128 << 10

// Fitting returns how many of the first items fit into one write. size returns the bytes of an item's attachment.
func Fitting[T any](items []T, size func(*T) int) int {
	n, room := min(len(items), MaxOrders), MaxAttached
	for i := range n {
		if room -= size(&items[i]); room < 0 {
			return max(i, 1)
		}
	}
	return n
}
