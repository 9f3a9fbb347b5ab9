package service

import (
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/revocation"
)

// AttachmentLookup asks for the attachment (the stored Redis value) of a revocation that a check has found. A
// connection can reuse one AttachmentLookup for many lookups.
type AttachmentLookup struct {
	revocation.Lookup // Attached fills in Issuers

	Token  *revocation.Claims // the token that was checked; nil for a lookup by ids
	Caller *access.Caller

	// These fields back Lookup.Issuers, so that a lookup allocates nothing.
	policy *revocation.Policy // the policy that names was taken from
	names  []string           // all issuers of policy
	one    [1]string          // a single issuer
}

// Attached returns the value that was stored with a revocation.
func (c *Checker) Attached(lookup *AttachmentLookup) revocation.Attached {
	// Choose the issuers under which the value may be stored.
	policy := c.replica.Policy()
	granted, limited := lookup.Caller.GrantedIssuer()
	switch {
	case policy.Together:
		lookup.Issuers = nil
	case lookup.Token != nil:
		lookup.one[0], _ = policy.KnownIssuer(lookup.Token.Issuer())
		lookup.Issuers = lookup.one[:]
	case limited:
		name, _ := granted.AsString()
		lookup.one[0], _ = policy.KnownIssuer(name)
		lookup.Issuers = lookup.one[:]
	default:
		if lookup.policy != policy {
			lookup.policy, lookup.names = policy, policy.IssuerNames()
		}
		lookup.Issuers = lookup.names
	}

	attached := c.replica.Attached(&lookup.Lookup)
	if attached.Found && !attached.Usual || lookup.Token == nil || lookup.Rule.Tagged {
		return attached
	}

	// The check stops at the first rule that revokes the token, such as a cutoff. Another rule may have the value.
	_, steps := c.replica.Explain(lookup.Token)
	if i := slices.IndexFunc(steps, func(s revocation.Step) bool { return s.Found != nil && s.Found.Tagged }); i >= 0 {
		lookup.Rule = *steps[i].Found
		return c.replica.Attached(&lookup.Lookup)
	}
	return attached
}

// confineAttachment stops a caller whose grant covers only part of an issuer, such as a tenant, from overwriting the
// Redis values of other callers. Such a caller must revoke by token, and the Redis key must contain that token.
func confineAttachment(req *WriteRequest, resolved *revocation.Request) error {
	beyondIssuer := func(name string) bool { return name != "iss" }
	if resolved.Attachment == nil || !slices.ContainsFunc(resolved.Within.Names(), beyondIssuer) {
		return nil
	}
	if req.Target != ByToken || resolved.IssuedBefore != 0 || !strings.Contains(resolved.Attachment.Name, req.Token) {
		return admission.ErrGrant
	}

	// The default value is shared with other keys, so this caller must not set it.
	own := *resolved.Attachment
	own.Usual = ""
	resolved.Attachment = &own
	return nil
}

// MaxAttached limits the total bytes of the attachments (Redis values) in one write, so that their records fit in it.
const MaxAttached = 128 << 10

// CountFitting returns how many of the first items fit into one write, which is at least one unless there are none.
// size returns the bytes of an item's attachment.
func CountFitting[T any](items []T, size func(*T) int) int {
	n, room := min(len(items), MaxWrites), MaxAttached
	for i := range n {
		room -= size(&items[i])
		if room < 0 {
			return max(i, 1)
		}
	}
	return n
}
