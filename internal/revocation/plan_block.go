package revocation

import (
	"cmp"
	"time"
)

// Of two blocks, a join keeps the one with the later timestamp, also if it ends earlier. This file keeps that from
// shortening a block: a writer takes over the end of the block that it replaces, and a node that gets two blocks whose
// writers did not know of each other writes the later end again. docs/contributing/adr/0008-retained-blocks.md has the
// reasons.

// Three bits of Record.Flags number the rounds of a match from 1 to 7, and then from 1 again. An unblock ends a round,
// so two blocks of one round have no unblock between them. Releases up to 0.9 write 0.
const (
	roundOne  = 1 << 11
	roundMask = 7 * roundOne
)

// followStoredBlocks relates the blocks and unblocks of a plan to the stored ones that they replace. It reports whether
// longer blocks are in force for all of them, so that the plan only repeats those. stale is Request.Stale, and now is
// the jump-filtered time in Unix milliseconds.
func (t *Table) followStoredBlocks(plan *Plan, stale bool, now int64) (covered bool) {
	covered = !stale
	stamps := make([]int64, len(plan.Revocations))
	for i := range plan.Revocations {
		rev := &plan.Revocations[i]
		stored := t.latestStored(rev, now)
		rev.follow(stored)
		stamps[i] = stored.Value

		if rev.Class != ClassBlock || stored.Class != ClassBlock || stored.ExpiresAt <= rev.ExpiresAt {
			covered = false
			continue
		}
		if i == len(stamps)-1 && !Endless(rev.ExpiresAt, now) {
			plan.Notes = append(plan.Notes, longerBlockNote(stored.ExpiresAt, now))
		}
		rev.ExpiresAt, rev.Reason = stored.ExpiresAt, stored.Reason
	}

	for i := 0; covered && i < len(stamps); i++ {
		plan.Revocations[i].Value = stamps[i]
	}
	return covered
}

// longerBlockNote tells the writer of a block that an earlier one lasts until the Unix second end.
func longerBlockNote(end uint32, now int64) Note {
	until := "until " + time.Unix(int64(end), 0).UTC().Format(time.RFC3339)
	if Endless(end, now) {
		until = "without an end"
	}
	return Note{NoteStillBlocked, "an earlier block stays in force " + until + ": to shorten it, unblock first"}
}

// latestStored returns the block or unblock that decides for the match of r, under either fingerprint key, or the zero
// Record.
func (t *Table) latestStored(r *Revocation, now int64) (latest Record) {
	for _, f := range t.possibleFingerprints(r, now) {
		if stored, _ := t.Get(f, now); stored.Value > latest.Value {
			latest = stored
		}
	}
	return latest
}

// follow gives r, a block or unblock, its round. If stored, the record that r replaces, is long, r becomes long too:
// once r were evicted, a journal or a peer could bring a lifted ban back.
func (r *Revocation) follow(stored Record) {
	round := stored.Flags & roundMask
	if stored.Class == ClassUnblock {
		round = round%roundMask + roundOne
	}
	// The first round is 7, so that it differs from the one after the unblock of an earlier release.
	r.extraFlags |= cmp.Or(round, roundMask) | stored.Flags&flagLong
}

// mendJoin returns joined, the join of the blocks or unblocks a and b, with what its writer would have taken over from
// the other of the two, had it known that.
func mendJoin(joined, a, b Record) Record {
	joined.Flags |= (a.Flags | b.Flags) & flagLong
	if round := a.Flags & roundMask; round != 0 && round == b.Flags&roundMask &&
		a.Class == ClassBlock && b.Class == ClassBlock {
		joined.ExpiresAt = max(a.ExpiresAt, b.ExpiresAt)
	}
	return joined
}

// Mend completes the merge that had the effect d, and returns the effect of both. If a block has lost to a shorter one,
// or to an unblock that is evicted first, Mend stores a record that makes up for it. That record has no dot, so the
// node must write it again. Clients and the replay of a journal do not mend, because they may meet records that are
// many rounds apart.
func (t *Table) Mend(d Delta, now int64) Delta {
	if d.mended.Class == 0 {
		return d
	}
	mended, err := t.Merge(d.mended, 0, now, false)
	if err != nil || !mended.Changed {
		return d
	}
	mended.Joined = true
	return mended
}
