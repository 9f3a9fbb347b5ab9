package node

import (
	"context"
	"encoding/json"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
)

// A lookup of a Redis key that has a jti finds only revocations of that jti, and one of a user's key only what a Redis
// client has set. If applications check in no other way, a logout of a user is stored and changes nothing. This file
// tracks the ways in which they check, at any node, so that such a write can fail.

// The keys of [checkWays]. Nodes exchange and store them.
const (
	wayTokens = "tokens" // a check of whole tokens, a client replica or a library, which see every write
	wayJTI    = "jti"    // a lookup by jti, by any caller
	// The other two are the evidence for a failure: a lookup of a key by a caller that could make the write itself.
	wayKeysWithActions = "actions/" // + the [admission.Actions] of a caller without grants
	wayKeysOfCaller    = "caller/"  // + the [Writer.ID] of a caller with grants; it counts only for its own writes
)

// How long a way counts after it was last used.
const (
	seeingWayTTL = 7 * 24 * time.Hour // wayTokens and wayJTI: an application may be idle over the holidays
	keysWayTTL   = 24 * time.Hour
	silentWayTTL = time.Hour // wayTokens, if it stands in for a node that cannot tell; peers are polled more often
)

// maxCheckWays bounds the memory for callers with grants, and keeps the stored form small.
const maxCheckWays = 128

// checkWays has the ways in which applications check tokens. Its zero value has none.
type checkWays struct {
	tokensNotedAt atomic.Int64 // when [Node.SawCheck] last took mu; [Node.Now]

	mu      sync.Mutex
	until   map[string]int64 // when each way ceases to count, in Unix milliseconds
	version uint64           // grows with each change of until
	stored  uint64           // version + 1 as of the last write to the journal; 0 before the first
}

// counts reports whether a way with this end counts now. An end far ahead comes from a wrong clock.
func counts(until, now int64) bool { return now < until && until <= now+2*seeingWayTTL.Milliseconds() }

// note makes a way count for ttl. It moves the end in steps, because each change is stored and sent to the other nodes.
func (w *checkWays) note(way string, ttl time.Duration, now int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	step := ttl.Milliseconds() / 8
	w.extendLocked(way, (now+ttl.Milliseconds())/step*step, now)
}

func (w *checkWays) extendLocked(way string, until, now int64) {
	old, known := w.until[way]
	if !counts(until, now) || until <= old && counts(old, now) {
		return
	}

	for other, end := range w.until {
		if !counts(end, now) {
			delete(w.until, other)
		}
	}
	if !known && len(w.until) >= maxCheckWays && strings.HasPrefix(way, wayKeysOfCaller) {
		return
	}
	if w.until == nil {
		w.until = map[string]int64{}
	}
	w.until[way] = until
	w.version++
}

// merge adds the ways in an encoded list. Anything else comes from a release that does not track them, which may have
// checks of whole tokens. Those then count for silentTTL.
func (w *checkWays) merge(encoded []byte, silentTTL time.Duration, now int64) {
	var theirs map[string]int64
	if json.Unmarshal(encoded, &theirs) != nil {
		w.note(wayTokens, silentTTL, now)
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	for way, until := range theirs {
		w.extendLocked(way, until, now)
	}
}

// encode returns the ways for [checkWays.merge], never as empty bytes, and their version.
func (w *checkWays) encode() (encoded []byte, version uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	encoded, _ = json.Marshal(w.until) // a map of numbers cannot fail
	return encoded, w.version
}

// state returns the version of the ways, and whether the journal lacks a change.
func (w *checkWays) state() (version uint64, unstored bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.version, w.version > 0 && w.stored != w.version+1
}

// putCheckWays adds the ways to a batch of the journal, once in each run and whenever they have changed.
func (n *Node) putCheckWays(b *journal.Batch) {
	w := &n.checkWays
	encoded, version := w.encode()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stored != version+1 {
		w.stored = version + 1
		n.putLargeValue(b, metaCheckWays, encoded)
	}
}

// restoreCheckWays reads the ways from the journal. An earlier release has stored only that it has seen tokens.
func (n *Node) restoreCheckWays() {
	encoded, stored := n.getLargeValue(metaCheckWays)
	if _, sawTokens := n.getLargeValue(metaTokenStats); stored || sawTokens {
		n.checkWays.merge(encoded, keysWayTTL, n.Now())
	}
}

// SawCheck notes that an application checks whole tokens. It usually costs two atomic loads.
func (n *Node) SawCheck() {
	w, now := &n.checkWays, n.Now()
	if at := w.tokensNotedAt.Load(); now < at || now-at > time.Minute.Milliseconds() {
		w.tokensNotedAt.Store(now)
		w.note(wayTokens, seeingWayTTL, now)
	}
}

// SawLookup notes that an application looks up Redis keys that have a jti, or else a user. by is nil if it may not
// write. The call takes a lock, so make it only now and then.
func (n *Node) SawLookup(byJTI bool, by *Writer) {
	w, now := &n.checkWays, n.Now()
	if byJTI {
		w.note(wayJTI, seeingWayTTL, now)
	}

	switch {
	case by == nil:
	case len(by.Grants) > 0 && !by.Admin:
		w.note(wayKeysOfCaller+by.ID, keysWayTTL, now)
	default:
		w.note(wayKeysWithActions+strconv.Itoa(int(by.Actions)), keysWayTTL, now)
	}
}

// AskPeers exchanges reports with the connected nodes, whose latest may still be on its way. It takes at most a second.
func (n *Node) AskPeers(ctx context.Context) {
	if m := n.members; m != nil && m.cfg.Share != nil {
		var calls sync.WaitGroup
		for name := range n.replicator.peerSessions() {
			calls.Go(func() { m.exchangeReports(ctx, name) })
		}
		calls.Wait()
	}
}

// Unseen reports whether applications only look up Redis keys that do not show r, the write of by. showsInJTI says
// whether a lookup by jti finds it. Confirm a true result after [Node.AskPeers].
func (n *Node) Unseen(r *revocation.Request, showsInJTI bool, by *Writer) bool {
	w, now := &n.checkWays, n.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	if counts(w.until[wayTokens], now) || showsInJTI && counts(w.until[wayJTI], now) {
		return false
	}

	for actions := range admission.Wide << 1 { // every set of actions
		if counts(w.until[wayKeysWithActions+strconv.Itoa(int(actions))], now) && actions.Allows(n.Policy(), r) {
			return true
		}
	}
	return counts(w.until[wayKeysOfCaller+by.ID], now)
}
