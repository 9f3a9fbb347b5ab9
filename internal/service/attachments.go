package service

import (
	"context"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
)

// AttachmentLookup asks for the attachment (the stored Redis value) of a revocation that a check has found. A
// connection can reuse one AttachmentLookup for many lookups.
type AttachmentLookup struct {
	revocation.Lookup // the name to look up; [Checker.Attached] sets its field Issuers

	Token  *revocation.Claims // the token that was checked; nil for a lookup by ids
	Caller *access.Caller     // who asks; without Token, its grants may limit the lookup to one issuer

	// These fields back Lookup.Issuers, so that a lookup allocates nothing.
	policy     *revocation.Policy // the policy that allIssuers was taken from
	allIssuers []string           // all issuers of policy
	oneIssuer  [1]string          // the storage for a list of one issuer
}

// Attached returns the attachment (the Redis value) that was stored with a revocation.
func (c *Checker) Attached(lookup *AttachmentLookup) revocation.Attached {
	// A value that was written with a credential limited to one issuer is stored under that issuer. Choose the issuers
	// to read from.
	policy := c.replica.Policy()
	granted, limited := lookup.Caller.GrantedIssuer()
	switch {
	case policy.Together: // all issuers count as one
		lookup.Issuers = nil
	case lookup.Token != nil:
		lookup.oneIssuer[0], _ = policy.KnownIssuer(lookup.Token.Issuer())
		lookup.Issuers = lookup.oneIssuer[:]
	case limited:
		name, _ := granted.AsString()
		lookup.oneIssuer[0], _ = policy.KnownIssuer(name)
		lookup.Issuers = lookup.oneIssuer[:]
	default:
		if lookup.policy != policy {
			lookup.policy, lookup.allIssuers = policy, policy.IssuerNames()
		}
		lookup.Issuers = lookup.allIssuers
	}

	attached := c.replica.Attached(&lookup.Lookup)
	if attached.Found && !attached.Usual || lookup.Token == nil || lookup.Rule.Tagged {
		return attached
	}

	// The name has no value of its own under the rule that the check found. But a check stops at the first rule that
	// revokes the token, such as a cutoff, so look for another rule that has an attachment (Tagged).
	_, steps := c.replica.Explain(lookup.Token)
	if i := slices.IndexFunc(steps, func(s revocation.Step) bool { return s.Found != nil && s.Found.Tagged }); i >= 0 {
		lookup.Rule = *steps[i].Found
		return c.replica.Attached(&lookup.Lookup)
	}
	return attached
}

// CatchUp waits briefly until the replica has every acknowledged write, and reports whether it does.
func (c *Checker) CatchUp(ctx context.Context) bool { return c.replica.ReadNow(ctx) == nil }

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

	// Usual is the default value of a whole group of Redis keys, so this caller must not set it.
	own := *resolved.Attachment
	own.Usual = ""
	resolved.Attachment = &own
	return nil
}

// maxAttachedBytes limits the total size of the attachments (Redis values) in one write. It keeps the records that
// store them within the size of a write.
const maxAttachedBytes = 128 << 10

// CountFitting returns how many of the first items fit into one write, which is at least one unless there are none.
// size returns the bytes of an item's attachment.
func CountFitting[T any](items []T, size func(*T) int) int {
	n, room := min(len(items), MaxWrites), maxAttachedBytes
	for i := range n {
		room -= size(&items[i])
		if room < 0 {
			return max(i, 1)
		}
	}
	return n
}
