package revocation

import (
	"testing"

	"pgregory.net/rapid"
)

// exchangeRecords gives each table what the other one has, as two nodes do after a partition.
func exchangeRecords(t testingT, a, b *Table, now int64) {
	t.Helper()
	for _, way := range [][2]*Table{{a, b}, {b, a}} {
		var all []Record
		all = append(all, liveRecords(way[0], now)...)
		for _, r := range all {
			s, _ := way[0].Shape(r.Shape)
			if _, err := way[1].Define(s, r.RetainUntil(), now, Unbound); err != nil {
				t.Fatalf("Define: %v", err)
			}
			if _, err := way[1].Merge(r, 1, now, false); err != nil {
				t.Fatalf("Merge: %v", err)
			}
		}
	}
}

// A long block that was replaced by a shorter one does not come back after the shorter one has ended, even from a node
// that never saw the replacement.
func TestReplacedBlockStaysReplaced(t *testing.T) {
	a, b := newTable(t, Policy{}), newTable(t, Policy{})
	user := match(t, "iss=i,sub=s")

	// Both nodes have the block of 30 days. Only a learns that it is shortened to an hour.
	write(t, a, Request{Action: Block, Match: user, ExpiresAt: t0 + 30*day}, t0)
	exchangeRecords(t, a, b, t0)
	write(t, a, Request{Action: Block, Match: user, ExpiresAt: t0 + hour}, t0+second)

	// A day later they disagree, until they exchange their records.
	now := t0 + day
	tok := token(t, now, map[string]any{"iss": "i", "sub": "s"})
	a.Sweep(now)
	b.Sweep(now)
	wantStatus(t, "where the shorter block has ended", a.Check(tok, now), Active)
	wantStatus(t, "where it was never seen", b.Check(tok, now), Revoked)
	exchangeRecords(t, a, b, now)
	wantStatus(t, "where the shorter block has ended, after the exchange", a.Check(tok, now), Active)
	wantStatus(t, "where it was never seen, after the exchange", b.Check(tok, now), Active)
}

// After any sequence of blocks, unblocks, sweeps and exchanges on two tables, a final exchange leaves both with the
// verdict of the latest block or unblock.
func TestBlocksConverge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		tables := []*Table{newTable(t, Policy{}), newTable(t, Policy{})}
		user := match(t, "iss=i,sub=s")
		rev := Revocation{Match: user, Shape: Shape{Names: []string{"iss", "sub"}}}

		var latest Record // the model: the last block or unblock on either table
		now := t0
		for range rapid.IntRange(1, 20).Draw(t, "steps") {
			table := rapid.SampledFrom(tables).Draw(t, "table")
			now += rapid.SampledFrom([]int64{1, hour, 40 * day}).Draw(t, "pause")
			switch rapid.SampledFrom([]string{"block", "unblock", "sweep", "exchange"}).Draw(t, "what") {
			case "block":
				rev.Class, rev.Value = ClassBlock, now
				rev.ExpiresAt = ceilSeconds(now + rapid.SampledFrom([]int64{second, day, 400 * day}).Draw(t, "for"))
			case "unblock":
				rev.Class, rev.Value, rev.ExpiresAt = ClassUnblock, now, unblockExpiry(now)
			case "sweep":
				table.Sweep(now)
				continue
			case "exchange":
				exchangeRecords(t, tables[0], tables[1], now)
				continue
			}
			putRevocation(t, table, rev, now)
			latest = testKey.Record(rev)
		}

		exchangeRecords(t, tables[0], tables[1], now)
		if latest.Class == 0 { // no step has written anything
			return
		}
		want := Active
		if latest.Class == ClassBlock && unixSeconds(now) <= latest.ExpiresAt {
			want = Revoked
		}
		tok := token(t, now, map[string]any{"iss": "i", "sub": "s"})
		for _, table := range tables {
			wantStatus(t, "after the exchange", table.Check(tok, now), want)
		}
	})
}

// The table returns a block or unblock exactly as it was merged, although it retains the record beyond its ExpiresAt.
// It evicts the record once RetainUntil and the slack have passed.
func TestTableReturnsBlocksUnchangedUntilEviction(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		table := newTable(t, Policy{})
		rev := Revocation{Match: match(t, "iss=i,sub=s"), Shape: Shape{Names: []string{"iss", "sub"}}}
		rev.Class = rapid.SampledFrom([]Class{ClassBlock, ClassUnblock}).Draw(t, "class")
		stamps := rapid.OneOf(rapid.Int64Range(t0-30*day, t0+30*day), rapid.Int64Range(t0, maxStamp))
		rev.Value = stamps.Draw(t, "stamp")
		rev.ExpiresAt = rapid.Uint32Range(ceilSeconds(t0), unblockExpiry(rev.Value)).Draw(t, "expires")

		want := testKey.Record(rev)
		putRevocation(t, table, rev, t0)
		got, dot, ok := table.Held(want, t0)
		if !ok || got != want {
			t.Fatalf("Held() = %+v, %t, want %+v", got, ok, want)
		}
		if dot != 1 {
			t.Fatalf("Held() has the dot %d, want 1", dot)
		}

		// last is the last Unix second in which the table has the record.
		last := int64(want.RetainUntil()) + int64(table.slack)
		if _, _, ok := table.Held(want, last*1000+999); !ok {
			t.Fatal("Held(in the record's last second) found nothing, want the record")
		}
		if _, _, ok := table.Held(want, last*1000+1000); ok {
			t.Fatal("Held(after the record's last second) found the record, want nothing")
		}
	})
}

// The record of a block has two times. ExpiresAt says when the block ends. The timestamp in Value says how long a table
// keeps the record: for a fixed span after it ([Record.RetainUntil]), whatever ExpiresAt is. With a later ExpiresAt the
// record would be evicted while the block is still in force, so it is invalid. No writer makes such a block.
func TestBlockThatExpiresTooLongAfterItsTimestampIsInvalid(t *testing.T) {
	// unblockExpiry(t0) is the end of that span, and so the latest expiry that a block with the timestamp t0 may have.
	r := Record{Class: ClassBlock, Value: t0, ExpiresAt: unblockExpiry(t0), Shape: 1}
	if err := r.validate(); err != nil {
		t.Errorf("validate(the longest block) = %v, want no error", err)
	}
	r.ExpiresAt++
	if err := r.validate(); !isErr(err, ErrRecord) {
		t.Errorf("validate(a block that is 1 s longer) = %v, want ErrRecord", err)
	}
}

// An unblock is invalid if its timestamp is so late that the time of its eviction does not fit into a record. No writer
// makes such an unblock.
func TestUnblockWithTooLateTimestampIsInvalid(t *testing.T) {
	r := Record{Class: ClassUnblock, Value: maxStamp, ExpiresAt: unblockExpiry(maxStamp), Shape: 1}
	if err := r.validate(); err != nil {
		t.Errorf("validate(the latest unblock) = %v, want no error", err)
	}
	r.Value++
	if err := r.validate(); !isErr(err, ErrRecord) {
		t.Errorf("validate(an unblock that is 1 ms later) = %v, want ErrRecord", err)
	}
}

// maxStamp is the largest timestamp of a block or unblock without flagLong.
const maxStamp = int64(maxExpiresAt)*1000 - maxBlockMillis
