package revocation

import (
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
)

// Summary holds the hashes that a check of one token looks up in the Bloom filter. A cache of verified tokens stores it
// in place of the claims, and [Table.Clears] repeats the check from it. It says nothing about records, so revocations
// need not invalidate it. It becomes invalid once the table has other shapes, keys or another policy, and it is invalid
// for any other table. The zero Summary is invalid.
//
// Word 0 has the id of a [summaryLayout], which says how to read the other words, in its top 24 bits. Its other bits
// are a [summaryWindow], the time span in which the summary is valid. Words 1 to 4 are the high halves of hashes of
// claim values.
type Summary [5]uint64

const (
	layoutShift = 40 // position of the layout id in word 0 of a Summary

	maxSummaryProbes = 24                      // a token that needs more lookups gets no summary
	maxLayouts       = 2048                    // the most layouts that one snapshot holds
	lastLayoutID     = 1<<(64-layoutShift) - 1 // the largest id that fits into a Summary
)

// Clears reports whether [Table.Check] would return Active for the token that s summarizes. It changes nothing. False
// means only that the caller must check the full claims: s is invalid, a record with one of its hashes may apply, or
// the caller's statistics still need a token of this kind, because sampled has not seen one. It takes no lock and does
// not allocate.
func (t *Table) Clears(s *Summary, now int64, sampled *Variety) bool {
	l := t.snapshot.Load().byIssuer.layouts.find(s, now)
	if l == nil || !sampled.wasSampled[l.tokenKind].Load() {
		return false
	}

	// Prefetch all lines of the Bloom filter first, so that the cache misses overlap.
	filter := t.store.Filter()
	for _, p := range l.probes {
		filter.Request(p.key(s))
	}

	// Without the claims, assume that any record with one of the hashes revokes the token, except an unblock and a
	// cutoff from before the token was issued. The second exception matters for speed: a cutoff is stored for as long
	// as a token can live, and the user's later logins would need the full check for all that time.
	mayApply := func(data [3]uint64) bool { // see [Table.pack] for the layout of data
		if class := Class(data[2] >> 24); class != ClassIssuedBefore {
			return class != ClassUnblock
		}
		return !l.startsAtIssue || summaryWindow(s[0]).start() < int64(data[0])
	}
	for _, p := range l.probes {
		if hi := p.key(s); filter.MayHave(hi) && t.store.HasHiFunc(hi, mayApply) {
			return false
		}
	}
	return true
}

// Summarize recomputes *s, the summary of c, if it is invalid. It stays invalid for a token that has actors, a claim
// that cannot be compared, too many values that other tokens do not share, or times that do not allow Active.
func (t *Table) Summarize(c *Claims, now int64, s *Summary) {
	v := t.snapshot.Load()
	if v.byIssuer.layouts.find(s, now) != nil {
		return
	}

	*s = Summary{}
	if c.chain != nil {
		return
	}
	r := v.stepsFor(c)
	w, startsAtIssue := t.activeWindow(v, r, c, now)
	if !w.contains(now) {
		return
	}

	var summary Summary
	var buf [maxSummaryProbes]layoutProbe
	probes, ok := r.summarize(c, &summary, buf[:0])
	if !ok {
		return
	}
	for _, p := range probes { // prefetch for the check that follows
		t.store.Filter().Request(p.key(&summary))
	}

	if id := v.byIssuer.layouts.intern(varietyIndex(c), startsAtIssue, probes); id != 0 {
		summary[0] = id<<layoutShift | uint64(w)
		*s = summary
	}
}

// summarize hashes the token for every step, puts the hashes into the words of s, and appends a probe for each. ok is
// false if the token cannot have a summary.
//
// s has room for only four hashes. Further ones are stored in the probes, which become the token's [summaryLayout]. To
// keep the number of layouts small, the hashes that the fewest tokens share get the words first.
//
// It includes the steps without live records, because a new record for such a step does not cause a new snapshot, and
// so would not invalidate the summary.
func (r *issuerSteps) summarize(c *Claims, s *Summary, probes []layoutProbe) (_ []layoutProbe, ok bool) {
	used := 1 // word 0 is for the layout id and the window
	for level := sharedByFew; level <= sharedByMany; level++ {
		for i := range r.steps {
			st := &r.steps[i]
			if st.sharing != level {
				continue
			}

			for elem, elems := int32(0), int32(1); elem < elems; elem++ {
				hi, n, outcome := st.highHash(c, elem)
				if outcome == KindMissing || n == 0 {
					break
				}
				if outcome == KindUnusable || len(probes) == maxSummaryProbes {
					return nil, false
				}
				elems = n

				// Steps on the same claims, such as those for a cutoff and a block, have the same hash, and so share a
				// word. Index returns -1 for a new hash, which makes p.word 0.
				p := layoutProbe{st.tweak.Hi, uint8(1 + slices.Index(s[1:used], hi))}
				switch {
				case p.word != 0: // a word has this hash already
				case used < len(s):
					s[used] = hi
					p.word = uint8(used)
					used++
				case level == sharedByFew: // almost every token would need a layout of its own
					return nil, false
				default: // no word is free, so the probe holds the hash
					p.hi ^= hi
				}
				probes = append(probes, p)
			}
		}
	}
	return probes, true
}

// valueSharing estimates how many tokens have the same values in the claims of a step. It decides which hashes go into
// a [Summary] itself and which into its shared [summaryLayout], and never affects a verdict.
type valueSharing uint8

const (
	sharedByFew  valueSharing = iota // a token, a session or a user
	sharedBySome                     // a tenant, or a claim of unknown meaning
	sharedByMany                     // an issuer, a client, an audience or a key
)

// sharingOf returns the sharing of a list of claims, which is that of its most specific claim.
func sharingOf(names []claimName) valueSharing {
	level := sharedByMany
	for _, n := range names {
		switch n.place {
		case placeIssuer, placeClient, placeAZP, placeAudience, placeKID, placeNoKID:
		case placeTenant, -1:
			level = sharedBySome
		default:
			return sharedByFew
		}
	}
	return level
}

// summaryLayout is the part of a summary that many tokens share, such as all with the same client and signing key. It
// says how to turn the words of a summary into keys for the Bloom filter. It is immutable.
type summaryLayout struct {
	id            uint64        // unique in the process, and never 0
	tokenKind     int           // which claims the tokens have, as an index into a [Variety]
	startsAtIssue bool          // a summary's [summaryWindow] starts with the second in which its token was issued
	probes        []layoutProbe // one for each lookup of a check
}

// layoutProbe says how to compute one key for the Bloom filter from a [Summary].
type layoutProbe struct {
	hi   uint64 // high half of step.tweak; if word is 0, XORed with the hash already
	word uint8  // index in the Summary of the word that has the hash, or 0 if none has
}

// key returns the key for the Bloom filter that p describes for the summary s.
func (p layoutProbe) key(s *Summary) uint64 {
	if p.word == 0 {
		return p.hi
	}
	return p.hi ^ s[p.word]
}

// layoutIDs numbers the layouts of all tables, so that no summary can be mistaken for one of another snapshot.
var layoutIDs atomic.Uint64

// summaryLayoutSet interns the layouts of one snapshot, so that equal layouts have the same id.
type summaryLayoutSet struct {
	byID atomic.Pointer[[2 * maxLayouts]atomic.Pointer[summaryLayout]] // index: id modulo length; nil until needed

	mu        sync.RWMutex      // guards byContent, and serializes writes to byID
	byContent map[string]uint64 // from the encoded layout to its id
}

// find returns the layout of s, or nil if s is invalid at the time now.
func (ls *summaryLayoutSet) find(s *Summary, now int64) *summaryLayout {
	byID := ls.byID.Load()
	id := s[0] >> layoutShift
	if byID == nil || !summaryWindow(s[0]).contains(now) {
		return nil
	}
	if l := byID[id%uint64(len(byID))].Load(); l != nil && l.id == id {
		return l
	}
	return nil
}

// intern returns the id of the layout with this content, and adds the layout if it is new. It returns 0 if there is no
// room for another one.
func (ls *summaryLayoutSet) intern(tokenKind int, startsAtIssue bool, probes []layoutProbe) uint64 {
	// Encode the layout as a key for byContent.
	var buf [3 + 9*maxSummaryProbes]byte
	content := binary.LittleEndian.AppendUint16(buf[:0], uint16(tokenKind))
	for _, p := range probes {
		content = append(binary.LittleEndian.AppendUint64(content, p.hi), p.word)
	}
	if startsAtIssue {
		content = append(content, 1)
	}

	ls.mu.RLock()
	id := ls.byContent[string(content)]
	full := len(ls.byContent) == maxLayouts
	ls.mu.RUnlock()
	if id != 0 || full {
		return id
	}

	// Look again under the write lock, because another goroutine may have added the layout.
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if id := ls.byContent[string(content)]; id != 0 || len(ls.byContent) == maxLayouts {
		return id
	}
	if ls.byContent == nil {
		ls.byContent = map[string]uint64{}
		ls.byID.Store(new([2 * maxLayouts]atomic.Pointer[summaryLayout]))
	}

	// Take the next id whose slot is free. At most half of the slots are in use.
	byID := ls.byID.Load()
	for id := layoutIDs.Add(1); id <= lastLayoutID; id = layoutIDs.Add(1) {
		if slot := &byID[id%uint64(len(byID))]; slot.Load() == nil {
			slot.Store(&summaryLayout{id, tokenKind, startsAtIssue, append([]layoutProbe(nil), probes...)})
			ls.byContent[string(content)] = id
			return id
		}
	}
	return 0
}
