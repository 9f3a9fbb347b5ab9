package admission

import (
	"errors"
	"fmt"

	"golang.org/x/time/rate"

	"github.com/revokd/revokd/revocation"
)

// Rotations of refresh tokens have rates and quotas of their own, and leave a part of the memory free. So they never
// use up what a logout needs.

// ErrRotations: a node, or one credential, rotates more tokens in a second than it may.
var ErrRotations = errors.New("more rotations than are allowed in a second")

// EnterRotations charges n rotations to the rate of the node, and to that of the caller if it has one.
func (g *Gate) EnterRotations(by *Caller, n int) error {
	if by == nil || !by.Remote {
		return nil
	}
	take := func(from *Buckets[string], key string, perSecond int) bool {
		_, ok := from.Take(key, rate.Limit(perSecond), max(perSecond, minBurst), n, g.cfg.Now())
		return ok
	}
	own := by.bound() && by.Rate > 0
	if own && !take(&g.pace.rotators, by.Name, by.Rate) {
		return ErrRotations
	}
	if g.cfg.Rotations > 0 && !take(&g.pace.rotations, "", g.cfg.Rotations) {
		if own {
			g.pace.rotators.GiveBack(by.Name, n, g.cfg.Now())
		}
		return ErrRotations
	}
	return nil
}

// MayRotate returns an error unless the caller may write end, the request that ends the session of a token. verified
// says that the node has verified the token.
func (c *Caller) MayRotate(p *revocation.Policy, end *revocation.Request, verified bool) error {
	if err := c.allowed(p, end); err != nil || verified || len(c.Grants) == 0 {
		return err
	}
	// All writers of an issuer share the mark of a session. With claims that it has made up, a writer for one tenant
	// could raise the mark of another tenant's session.
	for _, g := range c.Grants {
		if _, ok := g.Get("iss"); ok && len(g.Names()) == 1 && end.Match.Contains(g) {
			return nil
		}
	}
	return fmt.Errorf("%w: %w", ErrGrant, &revocation.FieldError{
		Field: "token", Kind: "not_allowed", Limit: "a caller that is limited to a part of an issuer must send the token",
	})
}

// Classes for the hashes of the accounts of marks. They are part of the format on disk.
const (
	classIssuerMarks = revocation.ClassIssuedBefore
	classGrantMarks  = revocation.ClassBelow
)

// AdmitMark is [Ticket.Admit] for the mark of the token with these claims. Only the first mark of a family needs room.
func (t *Ticket) AdmitMark(
	rev *revocation.Revocation, r revocation.Record, c *revocation.Claims, first bool, now int64,
) error {
	g := t.gate
	var charges []charge
	if first {
		if err := g.roomForMark(); err != nil {
			return err
		}
		if t.by.bound() && (g.cfg.IssuerRecords > 0 || t.by.Records > 0) {
			m, err := t.by.Narrow(rev.Match, c.Find)
			if err != nil {
				return err
			}
			charges = g.charges(t.by, m, []uint32{g.bucketOf(&r, now)}, classIssuerMarks, classGrantMarks)
			if err := g.quotas.take(charges, uint32(now/1000), false); err != nil {
				return err
			}
		}
	}
	if _, err := g.cfg.Table.Define(rev.Shape, r.RetainUntil(), now, revocation.Unbound); err != nil {
		g.quotas.giveBack(charges)
		return err
	}
	if t.charges = append(t.charges, charges...); first {
		t.records++
		g.pending.Add(1)
	}
	return nil
}

// roomForMark leaves the last tenth of the room to revocations.
func (g *Gate) roomForMark() error {
	records, bytes := g.cfg.Table.Size()
	c, pending := &g.cfg, g.Pending()
	if records+pending >= c.Records-c.Records/10 || bytes > c.Bytes-c.Bytes/10 ||
		c.OwnRecords < c.Records && c.Own()+pending >= c.OwnRecords-c.OwnRecords/10 {
		return fmt.Errorf("%w: %d records, %d bytes, and the rest is for revocations", revocation.ErrFull, records, bytes)
	}
	return nil
}
