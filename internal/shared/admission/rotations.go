package admission

import (
	"errors"
	"fmt"

	"golang.org/x/time/rate"

	"github.com/revokd/revokd/internal/revocation"
)

// To rotate a refresh token is to replace it with a new one, which takes a write. These writes have rate limits and
// quotas of their own, and may not use all of the memory, so that they can never crowd out a logout.

// ErrRotations means that a node, or one credential, rotates more tokens in a second than it may.
var ErrRotations = errors.New("more rotations than are allowed in a second")

// EnterRotations charges n refresh token rotations to the node's rate limit, and to the caller's if it has one.
func (g *Gate) EnterRotations(by *Caller, n int) error {
	if by == nil || !by.Remote {
		return nil
	}

	take := func(from *Buckets[string], key string, perSecond int) bool {
		_, ok := from.Take(key, rate.Limit(perSecond), max(perSecond, minBurst), n, g.cfg.Now())
		return ok
	}
	own := by.isLimited() && by.Rate > 0
	if own && !take(&g.limiters.callerRotations, by.Name, by.Rate) {
		return ErrRotations
	}
	if g.cfg.Rotations > 0 && !take(&g.limiters.nodeRotations, "", g.cfg.Rotations) {
		if own {
			g.limiters.callerRotations.GiveBack(by.Name, n, g.cfg.Now())
		}
		return ErrRotations
	}
	return nil
}

// MayRotate returns an error unless the caller may rotate a refresh token. The caller needs the right to revoke the
// token's session, and the parameter end is the request that would do so. verified says that the node has verified the
// token's signature.
func (c *Caller) MayRotate(p *revocation.Policy, end *revocation.Request, verified bool) error {
	if err := c.authorize(p, end); err != nil || verified || len(c.Grants) == 0 {
		return err
	}

	// The claims are unverified, so a caller that is limited to one tenant could lie about the tenant. The record that
	// tracks a session's current refresh token does not include the tenant in its key, so the caller could then rotate
	// another tenant's session. To prevent that, require a grant for the whole issuer.
	for _, g := range c.Grants {
		if _, ok := g.Get("iss"); ok && len(g.Names()) == 1 && end.Match.Contains(g) {
			return nil
		}
	}
	return fmt.Errorf("%w: %w", ErrGrant, &revocation.FieldError{
		Field: "token", Kind: "not_allowed",
		Limit: "a caller that is limited to a part of an issuer must send the token",
	})
}

// These values are hashed into the ids of the quota accounts for refresh token rotations. They are part of the disk
// format.
const (
	tagIssuerRotations = revocation.ClassIssuedBefore
	tagGrantRotations  = revocation.ClassBelow
)

// AdmitMark is like [Ticket.Admit] for a mark: the record that says which refresh token of a session is the current
// one. c has the token's claims. first says that the session has no mark yet. Only then are memory and quota reserved,
// because each later mark replaces the previous one.
func (t *Ticket) AdmitMark(
	rev *revocation.Revocation, r revocation.Record, c *revocation.Claims, first bool, now int64,
) error {
	g := t.gate
	var charges []charge
	if first {
		if err := g.checkRotationCapacity(); err != nil {
			return err
		}
		if t.caller.isLimited() && (g.cfg.IssuerRecords > 0 || t.caller.Records > 0) {
			m, err := t.caller.Narrow(rev.Match, c.Find)
			if err != nil {
				return err
			}
			charges = g.quotaCharges(t.caller, m, []uint32{g.expiryBucketOf(&r, now)},
				tagIssuerRotations, tagGrantRotations)
			if err := g.quotas.take(charges, uint32(now/1000), false); err != nil {
				return err
			}
		}
	}

	if _, err := g.cfg.Table.Define(rev.Shape, r.RetainUntil(), now, revocation.Unbound); err != nil {
		g.quotas.refund(charges)
		return err
	}

	t.charges = append(t.charges, charges...)
	if first {
		t.reservedRecords++
		g.pendingRecords.Add(1)
	}
	return nil
}

// checkRotationCapacity refuses a new rotation record once the table is 90% full. The last tenth is reserved for
// revocations.
func (g *Gate) checkRotationCapacity() error {
	records, _ := g.cfg.Table.Size()
	c := &g.cfg
	pending := g.Pending()
	if records+pending >= c.Records-c.Records/10 ||
		c.OwnRecords < c.Records && c.Own()+pending >= c.OwnRecords-c.OwnRecords/10 {
		return fmt.Errorf("%w: %d records, and the rest is for revocations", revocation.ErrFull, records)
	}
	return nil
}
