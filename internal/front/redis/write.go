package redis

import (
	"cmp"

	"github.com/revokd/revokd/internal/denylist"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
)

// request is the revocation or the check that a command asks for. It has either a JWT or ids.
type request struct {
	JWT   string
	Scope service.Scope // what to revoke for the JWT: the token, its session or its user
	service.IDs

	// Cutoff, if not 0, limits the revocation to tokens issued before this time, in Unix milliseconds.
	Cutoff     int64
	Attachment *revocation.Attachment

	Until   int64 // the expiry in Unix milliseconds; if 0, the revocation lasts as long as such a token can live
	Endless bool  // if Until is 0, it lasts for good instead
	Reason  revocation.Reason
	// AlsoSession is true if JTI may be a session id instead. The session with that id is then revoked too.
	AlsoSession bool
	// WantsOutcome is true for REVOKD.REVOKE, whose reply describes the result of the write instead of being +OK.
	WantsOutcome bool
	// After is used only by checks. It is the "after" value from the reply to an earlier write, which the check must
	// see.
	After string
}

func (r *request) writeRequest() service.WriteRequest {
	o := service.WriteRequest{Target: service.ByToken, Token: r.JWT, Scope: r.Scope}
	if r.JWT == "" {
		o = r.IDs.WriteRequest()
	}
	o.ExpiresAt = r.Until
	o.Endless = r.Endless || r.Until != 0 // a TTL may exceed the node's ceiling
	o.Reason = r.Reason
	o.WantsOutcome = r.WantsOutcome
	o.IssuedBefore = r.Cutoff
	o.Attachment = r.Attachment
	// For a user's key, the client's TTL only limits how long the value can be read. The node keeps the revocation
	// itself until all tokens issued before the cutoff have expired.
	if r.Cutoff != 0 {
		o.Attachment.Until = r.Until
	}
	return o
}

// setExpiry gives the key of r an expiry in Unix milliseconds or, if that is 0, none. A whole token ignores it, and
// stays revoked until its exp.
func (r *request) setExpiry(until int64) {
	if r.JWT != "" {
		return
	}
	r.Until = until
	if r.Attachment != nil {
		r.Attachment.Provisional = until == 0
	}
}

// valueSize returns the length of the Redis value that the request stores.
func (r *request) valueSize() int {
	if r.Attachment == nil {
		return 0
	}
	return len(r.Attachment.Value)
}

// id returns the JWT, jti, user or session that the request names.
func (r *request) id() string { return cmp.Or(r.JWT, r.JTI, r.User, r.Session) }

// requestOf returns the request that revokes the token or user that a key names.
func requestOf(name *denylist.Name) (r request) {
	switch {
	case name.JWT:
		r.JWT = string(name.ID)
	case name.User:
		r.User = string(name.ID)
	default:
		r.JTI = string(name.ID)
	}
	return r
}

// write passes the requests to the service in as few calls as its size limits allow, and returns the receipt of the
// last call. A single request without a JWT may share a disk write with those of other clients.
func (c *conn) write(list []request) (all []service.Result, receipt service.Receipt, err error) {
	for rest := list; len(rest) > 0; {
		chunk := rest[:service.CountFitting(rest, (*request).valueSize)]
		rest = rest[len(chunk):]
		requests := make([]service.WriteRequest, len(chunk))
		o := service.Options{FirstItem: 1, WaitForRateLimit: len(chunk) > 1}
		o.NoAfter = true
		for i := range chunk {
			requests[i] = chunk[i].writeRequest()
			o.NoAfter = o.NoAfter && !chunk[i].WantsOutcome
		}
		o.GroupCommit = len(list) == 1 && o.NoAfter && list[0].JWT == ""

		var results []service.Result
		if results, receipt, err = c.server.cfg.Writer.Write(c.ctx, c.serviceCall(c.caller), requests, o); err != nil {
			break
		}
		if len(chunk) == len(list) {
			return results, receipt, nil
		}
		all = append(all, results...)
	}
	return all, receipt, err
}

// queueRevocations adds revocations to the batch that is written before the next reply. reply is sent if all of them
// succeed. If reply is empty, list must have one request, and the reply describes its result.
func (c *conn) queueRevocations(reply string, list ...request) {
	list = withSessions(list)
	if len(c.batchedRevocations)+len(list) > service.MaxWrites || c.conflictsWithBatch(list) {
		c.flushWrites()
	}
	for i := range list {
		if r := &list[i]; r.Attachment != nil && len(c.deferredReplies) > 0 {
			c.batchValues[r.id()] = r.Attachment.Value
		}
	}
	c.batchedRevocations = append(c.batchedRevocations, list...)
	c.deferredReplies = append(c.deferredReplies, deferredReply{len(list), reply})
}

// withSessions appends to list the revocations of the sessions that its requests may mean. Each has the attachment of
// its key too, so that it follows the key's TTL.
func withSessions(list []request) []request {
	for i := range len(list) {
		if list[i].AlsoSession {
			session := list[i]
			session.Session, session.JTI = session.JTI, ""
			list = append(list, session)
		}
	}
	return list
}

// conflictsWithBatch reports whether list gives a different value to an id that is already in the batch. The batch must
// then be written first, because the revocations within one write are unordered.
func (c *conn) conflictsWithBatch(list []request) bool {
	if len(c.deferredReplies) == 1 { // build the map only when a second command joins the batch
		c.batchValues = map[string]string{}
		for i := range c.batchedRevocations {
			if r := &c.batchedRevocations[i]; r.Attachment != nil {
				c.batchValues[r.id()] = r.Attachment.Value
			}
		}
	}

	for i := range list {
		if value, ok := c.batchValues[list[i].id()]; ok && list[i].Attachment != nil &&
			list[i].Attachment.Value != value {
			return true
		}
	}
	return false
}

// flushWrites writes the batched revocations of earlier commands, and appends the replies to those commands.
func (c *conn) flushWrites() {
	if len(c.deferredReplies) == 0 {
		return
	}

	list := c.batchedRevocations
	deferred := c.deferredReplies
	c.batchedRevocations = resetForReuse(list)
	c.deferredReplies = resetForReuse(deferred)
	c.batchValues = nil
	results, receipt, err := c.write(list)
	if err == nil {
		c.confirmedPeers = max(0, len(receipt.Confirmed)-1)
	}
	clear(list)

	// Each command gets its reply, or the first error among its own revocations.
	for _, p := range deferred {
		failed := err
		if err == nil {
			for _, r := range results[:p.numRevocations] {
				if failed == nil {
					failed = r.Err
				}
			}
		}
		switch {
		case failed != nil:
			c.appendError(c.countAndFormatError(failed, true), nil)
		case p.reply == "":
			c.appendOutcome(&results[0], receipt.After)
		default:
			c.out.raw(p.reply)
		}
		if err == nil {
			results = results[p.numRevocations:]
		}
	}
}

// resetForReuse empties a slice for the next commands. It drops a large one, so that idle connections hold little
// memory.
func resetForReuse[T any](s []T) []T {
	if cap(s) > 256 {
		return nil
	}
	return s[:0]
}

// now returns the node's clocks, which are needed to convert a command's TTL into an expiry.
func (c *conn) now() (now denylist.Now) {
	now.Wall, now.Guarded = c.server.cfg.Checker.Clocks()
	return now
}

// parseOptions parses the options of the running command. If one is invalid, it replies with an error.
func (c *conn) parseOptions(args [][]byte) (o denylist.Options, ok bool) {
	o, err := c.command.Options(args, c.now())
	if err != nil {
		c.failWithError(err)
	}
	return o, err == nil
}

// set answers SET and its variants for one key. It revokes the token that the key names, or the earlier tokens of its
// user.
func (c *conn) set(args [][]byte) {
	o, ok := c.parseOptions(args)
	if !ok {
		return
	}

	switch r, err := c.requestForSet(args[1], c.command.Value(args), o); {
	case err == denylist.ErrMaybeSession && !o.XX:
		c.refuseAsSession(r)
	case err != nil:
		c.failWithError(err)
	case c.command.Name == "SETNX":
		c.setConditionally(args[1], r, o, oneReply)
	case o.NX || o.XX || o.Get || o.KeepTTL:
		c.setConditionally(args[1], r, o, okReply)
	default:
		c.queueRevocations(okReply, r)
	}
}

// requestForSet returns the request for setting a key to a value. With [denylist.ErrMaybeSession], r is valid too.
func (c *conn) requestForSet(key, value []byte, o denylist.Options) (r request, err error) {
	e, err := c.server.keys.Entry(key, value)
	attachment := e.Attachment // copied, because a pointer into e would move all of e to the heap
	r = requestOf(&e.Name)
	r.AlsoSession = c.server.keys.MayNameSession(key, &e.Name)
	r.Cutoff = e.Cutoff
	r.Attachment = &attachment
	r.setExpiry(o.Until)
	return r, err
}

// refuseAsSession refuses a write to keys that may be sessions. It revokes their tokens nevertheless: if the keys are a
// denylist after all, an application that ignores errors must not lose its logouts.
func (c *conn) refuseAsSession(list ...request) {
	c.flushWrites()
	_, _, _ = c.write(withSessions(list)) // the reply is an error in any case
	c.failWithError(denylist.ErrMaybeSession)
}

// valueReply returns the value of a key, encoded as a reply.
func (c *conn) valueReply(e *keyState) string {
	r := replyBuffer{resp3: c.out.resp3}
	if e.revoked {
		r.bulkString(c.valueOf(e))
	} else {
		r.null()
	}
	return string(r.b)
}

func (c *conn) mset(args [][]byte) {
	if _, ok := c.parseOptions(args); !ok {
		return
	}

	list := make([]request, 0, len(args)/2)
	places := map[string]int{}
	ids := map[string]bool{}
	maybeSession := false
	for i := 1; i < len(args); i += 2 {
		r, err := c.requestForSet(args[i], args[i+1], denylist.Options{})
		if err == denylist.ErrMaybeSession {
			maybeSession = true
		} else if err != nil {
			c.failWithError(err)
			return
		}
		if ids[r.id()] {
			// An earlier key of this MSET has the same id, and thus the same revocation. A revocation can refer to only
			// one shared value, so store this key's value separately.
			r.Attachment.Group = ""
		}
		ids[r.id()] = true

		// If a key occurs twice, the later value wins, unless it would move a user's cutoff back.
		switch at, twice := places[r.Attachment.Name]; {
		case !twice:
			places[r.Attachment.Name] = len(list)
			list = append(list, r)
		case r.Cutoff >= list[at].Cutoff:
			list[at] = r
		}
	}
	if maybeSession {
		c.refuseAsSession(list...)
		return
	}
	c.queueRevocations(okReply, list...)
}
