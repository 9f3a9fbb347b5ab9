package revocation

import (
	"slices"
	"time"
)

// A Redis key without a TTL lasts for good, but many clients send the TTL in a second command, EXPIRE. A merge never
// shortens a record, so an endless one would stay. The records of such a key are therefore provisional at first: a node
// makes them endless ([Table.Settle]), unless an EXPIRE has given them an end by then. All of this state is in records,
// so the two commands may reach different nodes, with a crash in between.
//
// A record that is or was provisional has flagProvisional, and is stored with an expiry that is provisionalMargin later
// than the one that writers have stated. A check finds it until then. EXPIRE adds a part that holds the stored expiry.
// A later write without a TTL raises that expiry, which makes the record provisional again.

const (
	// flagProvisional is set in a record that is or was provisional. In blocks, the bit is part of the round.
	flagProvisional = 1 << 13
	// provisionalMargin is how many seconds a provisional record stays in force if no node makes it endless, for
	// example in a client replica that reaches no node.
	provisionalMargin = 24 * 3600

	// ProvisionalFor is how long a Redis key without a TTL can at least be given one.
	ProvisionalFor = time.Minute
	// Provisional is the expiry that a [Rule] or an [Attached] value shows while a write can still give it an end. It
	// counts as [Endless].
	Provisional = maxExpiresAt
)

// wasProvisional reports whether r is or was provisional.
func (r *Record) wasProvisional() bool { return r.Flags&flagProvisional != 0 && !r.Stamped() }

// statedExpiry returns the latest expiry that a writer has stated for r, in Unix seconds.
func (r *Record) statedExpiry() uint32 {
	if r.wasProvisional() {
		return r.ExpiresAt - provisionalMargin
	}
	return r.ExpiresAt
}

// endPart returns the fingerprint of the part that gives an end to the provisional record with the fingerprint f.
func endPart(f Fingerprint) Fingerprint { return Fingerprint{f.Hi ^ uint64(pathEnd.to(0)), f.Lo} }

// isProvisional reports whether r is to become endless. now is in Unix milliseconds.
func (t *Table) isProvisional(r *Record, now int64) bool {
	if !r.wasProvisional() || Endless(r.ExpiresAt, now) {
		return false
	}
	end, _ := t.Get(endPart(r.Fingerprint), now)
	return end.Value != int64(r.ExpiresAt)
}

// shownExpiry returns the expiry of r as readers see it: the stated one, or [Provisional].
func (t *Table) shownExpiry(r *Record, now int64) uint32 {
	if t.isProvisional(r, now) {
		return Provisional
	}
	return r.statedExpiry()
}

// isSharedValue reports whether r stores an attachment value that many names have. No single name can give it an end.
func (r *Revocation) isSharedValue() bool { return r.Class == classAttachment && !r.HoldsValue() }

// planProvisional makes the records of a deny or of an attachment provisional, if a asks for that or if they are so
// already. Only an extension gives them an end. a may be nil.
func (t *Table) planProvisional(plan *Plan, a *Attachment, now int64) {
	provisional := a != nil && a.Provisional
	isDeny := plan.Main().Class == ClassDeny
	if !provisional && (t.provisionalMerges.Load() == 0 || !isDeny && a == nil) {
		return
	}

	stored := make([]Record, len(plan.Revocations))
	for i, rev := range plan.Revocations {
		stored[i], _ = t.Get(t.Record(rev).Fingerprint, now)
		if (a == nil || !a.Extend) && !rev.isSharedValue() && t.isProvisional(&stored[i], now) {
			provisional = true
		}
	}

	var ends []Revocation
	for i := range plan.Revocations {
		rev, old := &plan.Revocations[i], &stored[i]
		affected := provisional && (isDeny || rev.Class == classAttachment) ||
			old.wasProvisional() && !rev.isSharedValue()
		if !affected || Endless(max(rev.ExpiresAt, old.ExpiresAt), now) {
			continue
		}

		rev.ExpiresAt = max(rev.ExpiresAt, old.statedExpiry()) + provisionalMargin
		rev.extraFlags |= flagProvisional
		rev.tagged = rev.tagged || rev.isSharedValue() // so that Settle can tell
		switch {
		case !provisional:
			ends = append(ends, Revocation{
				Match: rev.Match, Shape: partShape, Class: classAttachment,
				Value: int64(rev.ExpiresAt), ExpiresAt: rev.ExpiresAt,
				part: partRef{path: pathEnd, fingerprint: endPart(t.Record(*rev).Fingerprint)},
			})
		case !t.isProvisional(old, now):
			rev.ExpiresAt = max(rev.ExpiresAt, old.ExpiresAt+1)
		}
	}
	plan.Revocations = append(ends, plan.Revocations...)
}

// Settlement is what [Table.Settle] remembers between calls. Its zero value is ready for use.
type Settlement struct {
	waiting map[Record]bool // the records that were provisional at the last scan
	merges  uint64          // Table.provisionalMerges at the last scan
	scanned int64           // the time of the last scan, in Unix milliseconds
}

// Settle returns endless copies of the records that have been provisional for [ProvisionalFor] or, if all is set, for
// any time. The caller must write them. Settle scans the table, at most once in that period and only if it may have
// such records. now is jump-filtered time in Unix milliseconds.
func (t *Table) Settle(s *Settlement, all bool, now int64) []Record {
	merges := t.provisionalMerges.Load()
	if merges == s.merges && len(s.waiting) == 0 || now >= s.scanned && now < s.scanned+ProvisionalFor.Milliseconds() {
		return nil
	}

	var due, shared []Record
	waiting := map[Record]bool{}
	for from, more := (Fingerprint{}), true; more; {
		var flagged []Record
		from, more = t.Each(from, recordsPerScanBatch, now, func(r Record, _ uint64) {
			if r.wasProvisional() {
				flagged = append(flagged, r)
			}
		})

		for _, r := range flagged {
			switch {
			case !t.isProvisional(&r, now):
			case r.Class == classAttachment && r.Flags&flagTagged != 0:
				shared = append(shared, r)
			case all || s.waiting[r]:
				due = append(due, r)
			default:
				waiting[r] = true
			}
		}
	}
	*s = Settlement{waiting, merges, now}
	if len(due) == 0 {
		return nil
	}

	// Any of the shared values may be that of a due record. The expiry is rounded, so that all nodes write the same.
	const day = 24 * 3600
	due = slices.Concat(shared, due)
	for i := range due {
		due[i].ExpiresAt = ceilSeconds(now+Unlimited.Milliseconds()) / day * day
		due[i].Flags |= flagLong
	}
	return due
}
