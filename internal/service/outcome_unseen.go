package service

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
)

// This file tells the node how applications check tokens, and fails the writes that none of them can see: see
// [node.Node.Unseen].

// noteCheck tells the node that an application checks whole tokens. A gateway or sidecar need not, because it has a
// session with a node.
func (c *Checker) noteCheck() {
	if c.node != nil {
		c.node.SawCheck()
	}
}

// notedLookup says when a connection last told the node of a lookup, and for whom.
type notedLookup struct {
	minute int64 // in Unix time
	caller *access.Caller
}

// noteLookup tells the node of a check by ids, for each connection once a minute.
func (c *Checker) noteLookup(ids *IDs) {
	if c.node == nil {
		return
	}

	last := &ids.Scratch.byJTI
	if ids.OfUserKey {
		last = &ids.Scratch.byUserKey
	} else if ids.hasUserSessionClientOrTenant() { // the application passes the ids that its tokens have
		c.node.SawCheck()
		return
	}

	this := notedLookup{c.node.Now() / time.Minute.Milliseconds(), ids.Caller}
	if this == *last {
		return
	}
	*last = this
	var by *node.Writer
	if ids.Caller.Has(access.Writers) {
		by = writerIdentity(ids.Caller, false)
	}
	c.node.SawLookup(!ids.OfUserKey, by)
}

// peerAsker returns the [intent.askPeers] for the writes of a call, which is nil unless the call must be seen.
func (w *Writer) peerAsker(ctx context.Context, by *Call) func() {
	if !by.MustBeSeen {
		return nil
	}
	return sync.OnceFunc(func() { w.node.AskPeers(ctx) })
}

// unseenError returns an error if no application can see the stored write r, which has resulted in rule. An unblock
// that none can see does no harm, because none has seen the block.
func (w *Writer) unseenError(in *intent, r *revocation.Request, rule revocation.Rule) error {
	if in.askPeers == nil || r.Action != revocation.Revoke && r.Action != revocation.Block {
		return nil
	}

	// The token of a lookup by jti has an issuer besides, and counts as issued now.
	wholeIssuer := !slices.ContainsFunc(r.Match.Names(), func(name string) bool { return name != "iss" })
	showsInJTI := in.revokesJTI || namesJTI(r) || wholeIssuer && rule.Class != revocation.ClassIssuedBefore
	by := writerIdentity(in.caller, false)
	if !w.node.Unseen(r, showsInJTI, by) {
		return nil
	}
	in.askPeers()
	if !w.node.Unseen(r, showsInJTI, by) {
		return nil
	}

	cure := "REVOKD.CHECK token"
	if w.checker.Keyless() {
		cure = "REVOKD.CHECK ID jti USER id SESSION sid ISSUED iat"
	}
	return refusal.Because(refusal.ErrVoid,
		"applications only look up Redis keys that do not show this write: check their tokens with "+cure)
}

// hasJTI reports whether c, which may be nil, has a jti.
func hasJTI(c *revocation.Claims) bool {
	return c != nil && c.Lookup("jti").Kind() != revocation.KindMissing
}

// namesJTI reports whether r selects tokens by their jti.
func namesJTI(r *revocation.Request) bool {
	has := func(m revocation.Match) bool { return slices.Contains(m.Names(), "jti") }
	return has(r.Match) || slices.ContainsFunc(r.Also, has)
}
