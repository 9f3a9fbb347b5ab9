package revocation

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/revokd/revokd/ttlstore"
)

// otherKey is the key that tests rotate to from testKey.
var otherKey = Key{15: 1}

// withKeyAdded returns r after [Ring.Add] of k.
func withKeyAdded(t testingT, r Ring, k Key) Ring {
	t.Helper()
	next, err := r.Add(k)
	if err != nil {
		t.Fatalf("Add: %v", err)
	}
	return next
}

// withPrimaryKey returns r after [Ring.Use] of k.
func withPrimaryKey(t testingT, r Ring, k Key) Ring {
	t.Helper()
	next, err := r.Use(k.ID())
	if err != nil {
		t.Fatalf("Use: %v", err)
	}
	return next
}

// withKeyDropped returns r after [Ring.Drop] of k.
func withKeyDropped(t testingT, r Ring, k Key) Ring {
	t.Helper()
	next, err := r.Drop(k.ID())
	if err != nil {
		t.Fatalf("Drop: %v", err)
	}
	return next
}

// twoKeyRing returns the ring of testKey (number 0) and otherKey (number 1), in which otherKey is primary.
func twoKeyRing(t testingT) Ring {
	t.Helper()
	return withPrimaryKey(t, withKeyAdded(t, NewRing(testKey), otherKey), otherKey)
}

// recordUnderKey returns the record of r under the key of ring that has this number.
func recordUnderKey(ring Ring, number uint8, r Revocation) Record {
	ring.primary = number
	return ring.Record(r)
}

// putUnderKey stores r in table under the key with this number.
func putUnderKey(t testingT, table *Table, number uint8, r Revocation, now int64) {
	t.Helper()
	if _, err := table.Define(r.Shape, r.ExpiresAt, now, Unbound); err != nil {
		t.Fatalf("Define %s: %v", r.Shape, err)
	}
	if _, err := table.Merge(recordUnderKey(table.Ring(), number, r), 1, now, false); err != nil {
		t.Fatalf("Merge %s: %v", r.Shape, err)
	}
}

// newRingTable returns a table with this key ring, which is closed when the test ends.
func newRingTable(t testingT, ring Ring, p Policy) *Table {
	t.Helper()
	table, err := NewTable(TableConfig{Ring: ring, Policy: p, Store: ttlstore.Config{MaxItems: 1 << 16, Heap: true}})
	if err != nil {
		t.Fatalf("NewTable: %v", err)
	}
	t.Cleanup(func() { _ = table.Close() })
	return table
}

// A new ring has only its first key, with the number 0, and is named after it. No number is used up yet.
func TestNewRingHasOnlyItsFirstKey(t *testing.T) {
	first := NewRing(testKey)
	if !first.Single() {
		t.Fatal("Single() of a new ring = false, want true")
	}
	if first.Name() != testKey.ID() {
		t.Fatalf("Name() = %s, want %s", first.Name(), testKey.ID())
	}
	if !first.Has(0, testKey.ID()) {
		t.Fatal("Has(0, the first key) = false, want true")
	}
	if first.Had(0) || first.Had(1) {
		t.Fatalf("Had(0), Had(1) of a new ring = %v, %v, want false, false", first.Had(0), first.Had(1))
	}
}

// Add puts a second key into the ring, and leaves the first one primary.
func TestAddedKeyIsNotPrimaryYet(t *testing.T) {
	two := withKeyAdded(t, NewRing(testKey), otherKey)
	want := []RingKey{{testKey.ID(), 0, true}, {otherKey.ID(), 1, false}}
	if got := two.Keys(); !slices.Equal(got, want) {
		t.Fatalf("Keys() after Add = %+v, want %+v", got, want)
	}
	if two.Single() {
		t.Fatal("Single() after Add = true, want false")
	}
}

// Use makes the other key of the ring primary. It can also switch back, which counts as a later ring.
func TestUseSwitchesThePrimaryKey(t *testing.T) {
	inUse := withPrimaryKey(t, withKeyAdded(t, NewRing(testKey), otherKey), otherKey)
	want := []RingKey{{otherKey.ID(), 1, true}, {testKey.ID(), 0, false}}
	if got := inUse.Keys(); !slices.Equal(got, want) {
		t.Fatalf("Keys() after Use = %+v, want %+v", got, want)
	}

	back := withPrimaryKey(t, inUse, testKey)
	if back.primary != 0 {
		t.Fatalf("the primary key after switching back = %d, want 0", back.primary)
	}
	if back.Compare(inUse) <= 0 {
		t.Fatalf("Compare(switched back, before) = %d, want it positive", back.Compare(inUse))
	}
}

// After the first key is dropped, the ring remembers it: its number stays used up, and its id stays the name.
func TestRingRemembersADroppedKey(t *testing.T) {
	one := withKeyDropped(t, twoKeyRing(t), testKey) // drops key 0, and leaves key 1
	if got := one.Keys(); len(got) != 1 || got[0].ID != otherKey.ID() {
		t.Fatalf("Keys() after Drop = %+v, want only %s", got, otherKey.ID())
	}
	if !one.Had(0) || one.Had(1) {
		t.Fatalf("Had(0), Had(1) after Drop = %v, %v, want true, false", one.Had(0), one.Had(1))
	}
	if one.Name() != testKey.ID() {
		t.Fatalf("Name() after Drop = %s, want %s", one.Name(), testKey.ID())
	}
}

// A new key never gets the number of a dropped one. A ring has one even and one odd number, so the new key gets the
// next unused number with the parity of the key that it replaces.
func TestRingNeverReusesAKeyNumber(t *testing.T) {
	// Key 1 is replaced by key 3, which skips the number 2.
	two := withKeyAdded(t, NewRing(testKey), otherKey)
	again := withKeyAdded(t, withKeyDropped(t, two, otherKey), Key{7})
	if again.keys[1].number != 3 {
		t.Fatalf("Keys() after replacing key 1 = %+v, want the number 3", again.Keys())
	}
	if !again.Had(1) || !again.Had(2) {
		t.Fatalf("Had(1), Had(2) after replacing key 1 = %v, %v, want true, true", again.Had(1), again.Had(2))
	}

	// Key 0 is replaced by key 2.
	one := withKeyDropped(t, twoKeyRing(t), testKey)
	if next := withKeyAdded(t, one, Key{7}); next.keys[0].number != 2 {
		t.Fatalf("Keys() after replacing key 0 = %+v, want the number 2", next.Keys())
	}
}

// Add, Use and Drop refuse a key that does not fit the state of the ring, with a FieldError of the right kind.
func TestRingRefusesInvalidChanges(t *testing.T) {
	first := NewRing(testKey)                                           // only testKey
	two := withKeyAdded(t, first, otherKey)                             // testKey, which is primary, and otherKey
	one := withKeyDropped(t, withPrimaryKey(t, two, otherKey), testKey) // only otherKey

	for _, refused := range []struct {
		what string
		kind string
		do   func() error
	}{
		{"a third key", "conflict", func() error { _, err := two.Add(Key{9}); return err }},
		{"the same key", "conflict", func() error { _, err := first.Add(testKey); return err }},
		{"the first key again", "conflict", func() error { _, err := one.Add(testKey); return err }},
		{"no key", "out_of_range", func() error { _, err := first.Add(Key{}); return err }},
		{"use of what is in use", "conflict", func() error { _, err := two.Use(testKey.ID()); return err }},
		{"use of what is not there", "missing", func() error { _, err := two.Use(Key{9}.ID()); return err }},
		{"use without another key", "missing", func() error { _, err := first.Use(Key{}.ID()); return err }},
		{"drop of what is in use", "conflict", func() error { _, err := two.Drop(testKey.ID()); return err }},
		{"drop of what is not there", "missing", func() error { _, err := first.Drop(otherKey.ID()); return err }},
	} {
		t.Run(refused.what, func(t *testing.T) { wantFieldError(t, refused.do(), "key", refused.kind) })
	}
}

// A cluster can have 256 keys, one after the other. A further one is refused, because its number would not fit a
// record.
func TestRingRunsOutOfNumbersAfter256Keys(t *testing.T) {
	ring := NewRing(testKey)
	last := testKey
	for i := 1; i <= maxKeyNumber; i++ {
		next := Key{1, byte(i), byte(i >> 8)}
		ring = withKeyDropped(t, withPrimaryKey(t, withKeyAdded(t, ring, next), next), last)
		last = next
	}
	if keys := ring.Keys(); len(keys) != 1 || keys[0].Number != maxKeyNumber {
		t.Fatalf("Keys() after all rotations = %+v, want only the number %d", keys, maxKeyNumber)
	}
	_, err := ring.Add(Key{2})
	wantFieldError(t, err, "key", "out_of_range")
}

// Rings are totally ordered, and one whose primary key has changed is larger than any whose primary key has not. Nodes
// adopt the larger ring, so they converge and never lose a key that has records.
func TestRingsAreOrderedFirstByChangesOfThePrimaryKey(t *testing.T) {
	first := NewRing(testKey)
	two := withKeyAdded(t, first, otherKey)
	inUse := withPrimaryKey(t, two, otherKey)
	ascending := []Ring{
		// The primary key has never changed, and there were 0 to 3 other changes.
		first,
		two,
		withKeyDropped(t, two, otherKey),
		withKeyAdded(t, withKeyDropped(t, two, otherKey), Key{7}),
		// It has changed once. The first of these has fewer changes in all than the ring above.
		inUse,
		withKeyDropped(t, inUse, testKey),
		// It has changed twice.
		withPrimaryKey(t, inUse, testKey),
	}
	for i, a := range ascending {
		for j, b := range ascending {
			if got, want := a.Compare(b), cmp.Compare(i, j); cmp.Compare(got, 0) != want {
				t.Errorf("Compare(ring %d, ring %d) = %d, want the sign of %d", i, j, got, want)
			}
		}
	}
}

// If two nodes add different keys at the same time, both agree on which of the two rings wins.
func TestConcurrentlyChangedRingsHaveOneWinner(t *testing.T) {
	first := NewRing(testKey)
	x, y := withKeyAdded(t, first, Key{1, 1}), withKeyAdded(t, first, Key{1, 2})
	if x.Compare(y) == 0 || x.Compare(y) != -y.Compare(x) {
		t.Errorf("Compare(x, y), Compare(y, x) = %d, %d, want opposite signs", x.Compare(y), y.Compare(x))
	}
}

// ringsOfARotation returns the ring at each stage of a rotation from testKey to otherKey.
func ringsOfARotation(t *testing.T) []Ring {
	t.Helper()
	return []Ring{
		NewRing(testKey),
		withKeyAdded(t, NewRing(testKey), otherKey),
		twoKeyRing(t),
		withKeyDropped(t, twoKeyRing(t), testKey),
	}
}

// ParseRing returns the ring that MarshalBinary has encoded.
func TestRingSurvivesEncoding(t *testing.T) {
	for _, want := range ringsOfARotation(t) {
		b, _ := want.MarshalBinary()
		if got, err := ParseRing(b); err != nil || got != want {
			t.Fatalf("ParseRing = %s, %v, want %s", got, err, want)
		}
	}
}

// ParseRing refuses every truncation of an encoded ring.
func TestParseRingRefusesTruncatedRings(t *testing.T) {
	for _, ring := range ringsOfARotation(t) {
		b, _ := ring.MarshalBinary()
		for n := range b {
			if _, err := ParseRing(b[:n]); !errors.Is(err, ErrKey) {
				t.Fatalf("ParseRing(%d of %d bytes of %s) = %v, want ErrKey", n, len(b), ring, err)
			}
		}
	}
}

// Printing a ring, as a log line might, reveals none of its secret keys.
func TestPrintedRingRevealsNoKey(t *testing.T) {
	for _, ring := range ringsOfARotation(t) {
		text := fmt.Sprintf("%v %+v %s", ring, ring, ring)
		// "15 0" would be the last byte of testKey, followed by a zero.
		if strings.Contains(text, fmt.Sprint(otherKey[:])) || strings.Contains(text, fmt.Sprint(testKey[:])) ||
			strings.Contains(text, "15 0") {
			t.Errorf("the ring prints as %q, want no bytes of a key", text)
		}
	}
}

// ParseRing refuses an encoding whose fields contradict each other. Each case damages the encoding of a ring with the
// keys 1 (primary) and 0. These are the offsets:
//
//	0 version | 1 name | 9 uses | 13 changes | 17 last number | 18 primary | 19 key count | 20 keys
func TestParseRingRefusesInconsistentRings(t *testing.T) {
	good, _ := twoKeyRing(t).MarshalBinary()
	for what, change := range map[string]func(b []byte) []byte{
		"unknown version":        func(b []byte) []byte { b[0] = 2; return b },
		"wrong name":             func(b []byte) []byte { b[1]++; return b },
		"more uses than changes": func(b []byte) []byte { b[12] = 9; return b },
		"number above the last":  func(b []byte) []byte { b[ringHeaderSize] = 3; return b },
		"primary key missing":    func(b []byte) []byte { b[18] = 2; return b },
		"no keys":                func(b []byte) []byte { b[19] = 0; return b[:ringHeaderSize] },
		"three keys":             func(b []byte) []byte { b[19] = 3; return append(b, make([]byte, ringKeySize)...) },
		"a key of zeros":         func(b []byte) []byte { clear(b[ringHeaderSize:][1:ringKeySize]); return b },
		"two even numbers":       func(b []byte) []byte { b[17], b[ringHeaderSize] = 2, 2; return b },
		"one key twice": func(b []byte) []byte {
			copy(b[ringHeaderSize+1:ringHeaderSize+ringKeySize], b[ringHeaderSize+ringKeySize+1:])
			return b
		},
		"a trailing byte": func(b []byte) []byte { return append(b, 0) },
	} {
		if got, err := ParseRing(change(append([]byte(nil), good...))); !errors.Is(err, ErrKey) {
			t.Errorf("%s: ParseRing = %s, %v, want ErrKey", what, got, err)
		}
	}
}

// FuzzParseRing checks that any input either fails with ErrKey or yields a ring that survives encoding, and that
// parsing allocates little.
func FuzzParseRing(f *testing.F) {
	b, _ := NewRing(testKey).MarshalBinary()
	f.Add(b)
	f.Add(b[:len(b)-1])

	f.Fuzz(func(t *testing.T, b []byte) {
		var r Ring
		var err error
		wantBoundedAllocation(t, 0, func() { r, err = ParseRing(b) })
		if err != nil {
			if !errors.Is(err, ErrKey) || r != (Ring{}) {
				t.Fatalf("ParseRing = %s, %v, want a zero ring and ErrKey", r, err)
			}
			return
		}

		again, _ := r.MarshalBinary()
		if back, err := ParseRing(again); err != nil || back != r {
			t.Fatalf("ParseRing(MarshalBinary) = %s, %v, want %s", back, err, r)
		}
	})
}

// A table takes live records only under the keys of its ring. The test follows one table through the steps of a key
// rotation, because each step changes which keys those are: add key 1, use it, retire key 0, and drop it.
func TestTableTakesOnlyRecordsOfItsKeysThroughARotation(t *testing.T) {
	first := NewRing(testKey)
	two := withKeyAdded(t, first, otherKey)
	inUse := twoKeyRing(t)
	// The test follows one revocation, of a token that expires in an hour.
	rev := plannedRevocation(t, Request{Match: match(t, "iss=a,jti=1"), ExpiresAt: t0 + hour}, t0)
	revokedToken := claims(t, fmt.Sprintf(`{"iss":"a","jti":"1","iat":%d,"exp":%d}`, t0/1000, (t0+hour)/1000))
	table := newTable(t, Policy{})
	if _, err := table.Define(rev.Shape, rev.ExpiresAt, t0, Unbound); err != nil {
		t.Fatalf("Define: %v", err)
	}
	wantRefused := func(what string, number uint8) {
		t.Helper()
		if _, err := table.Merge(recordUnderKey(inUse, number, rev), 1, t0, false); !errors.Is(err, ErrKey) {
			t.Fatalf("Merge(%s) = %v, want ErrKey", what, err)
		}
	}

	// Before the rotation, a record under the new key is refused.
	wantRefused("a record under a key that is not added yet", 1)
	wantStatus(t, "refused", table.Check(revokedToken, t0), Active)

	// Add the new key. The table still writes under the old key.
	if err := table.SetRing(two, t0); err != nil {
		t.Fatalf("SetRing: %v", err)
	}
	if got := table.Record(rev); got.KeyNumber() != 0 || got != testKey.Record(rev) {
		t.Fatalf("Record after Add = %+v, want %+v under key 0", got, testKey.Record(rev))
	}
	if _, err := table.Merge(table.Record(rev), 1, t0, false); err != nil {
		t.Fatalf("Merge: %v", err)
	}

	// Make the new key primary. New records use it, and the old record still revokes.
	if err := table.SetRing(inUse, t0); err != nil {
		t.Fatalf("SetRing: %v", err)
	}
	if got := table.Record(rev); got.KeyNumber() != 1 || got.Fingerprint == testKey.Record(rev).Fingerprint {
		t.Fatalf("Record after Use = %+v, want key 1 and another fingerprint than under key 0", got)
	}
	wantStatus(t, "under the older key", table.Check(revokedToken, t0), Revoked)

	// A forged record with the fingerprint of one under another key is refused.
	forged := testKey.Record(rev)
	forged.Flags = 1 // the number of the key
	if _, err := table.Merge(forged, 1, t0, false); !errors.Is(err, ErrRecord) {
		t.Fatalf("Merge(a fingerprint of key 0 with the number 1) = %v, want ErrRecord", err)
	}

	// The old key cannot be retired until its last record has expired.
	one := withKeyDropped(t, inUse, testKey)
	lastLive := int64(table.LiveUntil(0)) * 1000
	if want := t0 + hour + DefaultSlack.Milliseconds(); lastLive != want {
		t.Fatalf("LiveUntil(0) = %d ms, want %d", lastLive, want)
	}
	if err := table.Retire(one, lastLive); !errors.Is(err, ErrKey) {
		t.Fatalf("Retire in the last second of a record = %v, want ErrKey", err)
	}
	wantStatus(t, "kept", table.Check(revokedToken, t0), Revoked)

	// Retire is the step before a key is dropped. After it the table refuses records under the old key, even after a
	// sweep, although the ring is unchanged. longer is a record that is still live by then.
	longer := rev
	longer.ExpiresAt += 9 * 3600
	if err := table.Retire(one, lastLive+1000); err != nil {
		t.Fatalf("Retire: %v", err)
	}
	for _, number := range []uint8{0, 2} { // the retired key, and a number that was never assigned
		record := recordUnderKey(Ring{keys: [2]ringKey{{key: testKey, number: number}}}, number, longer)
		if _, err := table.Merge(record, 1, lastLive+1000, false); !errors.Is(err, ErrKey) {
			t.Fatalf("Merge(under key %d) after Retire = %v, want ErrKey", number, err)
		}
	}
	if _, err := table.Merge(recordUnderKey(inUse, 1, longer), 1, lastLive+1000, false); err != nil {
		t.Fatalf("Merge: %v", err)
	}
	if table.Ring() != inUse {
		t.Fatalf("Ring() after Retire = %s, want %s", table.Ring(), inUse)
	}
	table.Sweep(lastLive + 1000)
	if _, err := table.Merge(testKey.Record(longer), 1, lastLive+1000, false); !errors.Is(err, ErrKey) {
		t.Fatalf("Merge(under the retired key) after Sweep = %v, want ErrKey", err)
	}

	// Drop the old key, and add a third one in its slot. Records of the old key are not mistaken for the third one's.
	if err := table.SetRing(one, lastLive+1000); err != nil {
		t.Fatalf("SetRing: %v", err)
	}
	if err := table.SetRing(withKeyAdded(t, one, Key{7}), lastLive+1000); err != nil {
		t.Fatalf("SetRing: %v", err)
	}
	if _, err := table.Merge(testKey.Record(longer), 1, lastLive+1000, false); !errors.Is(err, ErrKey) {
		t.Fatalf("Merge(under the dropped key) = %v, want ErrKey", err)
	}
	if _, err := table.Merge(testKey.Record(rev), 1, lastLive+1000, false); err != nil {
		t.Fatalf("Merge(an expired record under the dropped key) = %v, want nil", err)
	}
	if got := table.LiveUntil(2); got != 0 {
		t.Fatalf("LiveUntil(the third key) = %d, want 0", got)
	}
}

// A table without records can skip the steps of a rotation, and go straight to a ring that lacks its key.
func TestEmptyTableTakesARingWithoutItsKey(t *testing.T) {
	if err := newTable(t, Policy{}).SetRing(withKeyDropped(t, twoKeyRing(t), testKey), 0); err != nil {
		t.Fatalf("SetRing(without the first key) on an empty table = %v, want nil", err)
	}
}

// SetRing refuses a ring that is not a later one of the table's own cluster.
func TestSetRingRefusesAllButLaterRings(t *testing.T) {
	first := NewRing(testKey)
	two := withKeyAdded(t, first, otherKey)
	table := newTable(t, Policy{}) // starts with the ring first
	if err := table.SetRing(two, t0); err != nil {
		t.Fatalf("SetRing: %v", err)
	}

	if err := table.SetRing(two, t0); !errors.Is(err, ErrKey) {
		t.Fatalf("SetRing(the same ring) = %v, want ErrKey", err)
	}
	if err := table.SetRing(first, t0); !errors.Is(err, ErrKey) {
		t.Fatalf("SetRing(an older ring) = %v, want ErrKey", err)
	}
	if err := table.SetRing(withPrimaryKey(t, withKeyAdded(t, NewRing(Key{8}), Key{9}), Key{9}), t0); err == nil {
		t.Fatal("SetRing(the ring of another cluster) succeeded, want an error")
	}

	// A refused ring leaves the table with the one that it had.
	if got := table.Ring(); got != two {
		t.Errorf("Ring() after the refused rings = %s, want %s", got, two)
	}
}

// plannedRevocation returns the main revocation that a table with the default policy plans for r.
func plannedRevocation(t testingT, r Request, now int64) Revocation {
	t.Helper()
	plan, err := newTable(t, Policy{}).planBare(r, now, now)
	if err != nil {
		t.Fatalf("Plan: %v", err)
	}
	return plan.Main()
}

// Random revocations give the same verdicts if each is stored under either of two keys as if all are under one key.
// That also holds for a partial table, which must look up some of the records elsewhere.
func TestVerdictsUnderTwoKeysEqualThoseUnderOne(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		ring := twoKeyRing(t)
		oneKey, bothKeys := newTable(t, modelTestPolicy), newRingTable(t, ring, modelTestPolicy)
		remote, partial := newRingTable(t, ring, modelTestPolicy), newRingTable(t, ring, modelTestPolicy)
		now := t0
		latest := int64(math.MaxInt64) // the last time at which the tables must agree

		// Store each revocation in oneKey, in bothKeys, and in either remote or partial.
		for range rapid.IntRange(1, 12).Draw(t, "requests") {
			at := t0 - rapid.Int64Range(0, 2*hour).Draw(t, "made before")
			plan, err := oneKey.planBare(drawRequest(t, at), at, at)
			if err != nil {
				continue
			}
			for _, r := range plan.Revocations {
				putRevocation(t, oneKey, r, now)
				number := rapid.Uint8Range(0, 1).Draw(t, "key")
				putUnderKey(t, bothKeys, number, r, now)
				if rapid.Bool().Draw(t, "in remote") {
					putUnderKey(t, remote, number, r, now)
				} else {
					putUnderKey(t, partial, number, r, now)
				}
				if r.Class != ClassBlock && r.Class != ClassUnblock {
					// Two thresholds of one match expire separately under two keys. Under one key they are joined, and
					// the higher one lasts as long as the longer. So compare only until the first expiry.
					latest = min(latest, int64(r.ExpiresAt)*1000+DefaultSlack.Milliseconds())
				}
			}
		}
		for _, l := range remote.LiveClasses(now) {
			if err := partial.Await(l, now); err != nil {
				t.Fatalf("Await: %v", err)
			}
		}

		// Check random tokens at random times.
		latest = max(now, min(latest, now+6*hour))
		for range 8 {
			at := rapid.Int64Range(now, latest).Draw(t, "checked")
			tok := drawToken(t, at)
			c := claims(t, tok.payload())
			want, got := oneKey.Check(c, at), bothKeys.Check(c, at)
			if got.Status != want.Status || got.Cause != want.Cause {
				t.Fatalf("at %d: Check(%s) = %s (%s), want %s (%s) as under one key",
					at-t0, tok.payload(), got.Status, got.Cause, want.Status, want.Cause)
			}
			checkExplain(t, bothKeys, c, at, got)

			// partial reads its missing records from remote: first directly, and then as through a Bloom filter, which
			// may leave a check unanswered.
			for _, doubts := range []bool{false, true} {
				got := partial.CheckWith(c, at, tableRest{remote, at, doubts})
				if doubts && got.Cause == CauseUnanswered {
					continue
				}
				if got.Status != want.Status || got.Cause != want.Cause {
					t.Fatalf("at %d, doubts %v: CheckWith(%s) = %s (%s), want %s (%s) as under one key",
						at-t0, doubts, tok.payload(), got.Status, got.Cause, want.Status, want.Cause)
				}
			}
		}
	})
}

// Cutoffs, exemptions and blocks combine across a key rotation as they do under one key.
func TestRulesCombineAcrossAKeyRotation(t *testing.T) {
	user := match(t, "iss=a,sub=u")
	tok := token(t, t0-minute, map[string]any{"iss": "a", "sub": "u", "jti": "1", "sid": "s"})
	planned := func(r Request, at int64) []Revocation {
		plan, err := newTable(t, Policy{}).planBare(r, at, at)
		if err != nil {
			t.Fatalf("Plan: %v", err)
		}
		return plan.Revocations
	}
	cutoff := func(at int64) Request { return Request{Match: user, Cutoff: true, IssuedBefore: at} }
	exempting := func(at int64) Request {
		r := cutoff(at)
		r.Keep = []Match{match(t, "iss=a,sid=s")}
		return r
	}
	block := func(action Action) Request { return Request{Match: user, Action: action} }

	type step struct {
		key uint8 // 0 is the old key, and 1 the new one
		Request
		at int64 // when the request is made
	}
	for _, h := range []struct {
		name  string
		steps []step
		want  Status
	}{
		{"a cutoff under the old key still revokes", []step{{0, cutoff(t0), t0}}, Revoked},
		{"an exemption applies to its own cutoff", []step{{0, exempting(t0 - 10*second), t0}}, Active},
		{
			"an exemption does not apply to a later cutoff under the other key",
			[]step{{0, exempting(t0 - 10*second), t0}, {1, cutoff(t0), t0}},
			Revoked,
		},
		{
			"an exemption holds against an earlier cutoff under the other key",
			[]step{{0, cutoff(t0 - 20*second), t0}, {1, exempting(t0 - 10*second), t0}},
			Active,
		},
		{"a block under the old key still revokes", []step{{0, block(Block), t0}}, Revoked},
		{
			"an unblock under the new key lifts it",
			[]step{{0, block(Block), t0}, {1, block(Unblock), t0 + second}},
			Active,
		},
		{
			"a later block revokes again",
			[]step{{0, block(Block), t0}, {1, block(Unblock), t0 + second}, {1, block(Block), t0 + 2*second}},
			Revoked,
		},
		{
			"an unblock from a node that still uses the old key lifts a block",
			[]step{{1, block(Block), t0}, {0, block(Unblock), t0 + second}},
			Active,
		},
		{"an older unblock lifts nothing", []step{{0, block(Unblock), t0}, {1, block(Block), t0 + second}}, Revoked},
	} {
		t.Run(h.name, func(t *testing.T) {
			table := newRingTable(t, twoKeyRing(t), Policy{})
			for _, s := range h.steps {
				for _, r := range planned(s.Request, s.at) {
					putUnderKey(t, table, s.key, r, t0)
				}
			}
			wantStatus(t, h.name, table.Check(tok, t0+3*second), h.want)
			wantStatus(t, h.name+", as a partial table", table.CheckWith(tok, t0+3*second, emptyRest{}), h.want)
		})
	}
}

// tableWithTiedBlock returns a table with two keys in which the user iss=a,sub=u has a block under the key with the
// number blockKey, and an unblock under the other key. Both have the timestamp t0.
func tableWithTiedBlock(t *testing.T, blockKey uint8) *Table {
	t.Helper()
	user := match(t, "iss=a,sub=u")
	table := newRingTable(t, twoKeyRing(t), Policy{})
	putUnderKey(t, table, blockKey, plannedRevocation(t, Request{Match: user, Action: Block}, t0), t0)
	putUnderKey(t, table, 1-blockKey, plannedRevocation(t, Request{Match: user, Action: Unblock}, t0), t0)
	return table
}

// If a block and an unblock have the same timestamp, the block wins, whichever key each is under.
func TestBlockWinsATieAcrossKeys(t *testing.T) {
	tok := token(t, t0-minute, map[string]any{"iss": "a", "sub": "u"})
	for blockKey := range uint8(2) {
		table := tableWithTiedBlock(t, blockKey)
		wantStatus(t, fmt.Sprint("blocked under key ", blockKey), table.Check(tok, t0), Revoked)
	}
}

// A new unblock gets a timestamp above those under both keys, so that it takes effect even if its node's clock is
// behind.
func TestUnblockIsStampedAboveTheRecordsOfBothKeys(t *testing.T) {
	tok := token(t, t0-minute, map[string]any{"iss": "a", "sub": "u"})
	for blockKey := range uint8(2) {
		table := tableWithTiedBlock(t, blockKey) // both records have the timestamp t0
		what := fmt.Sprint("blocked under key ", blockKey)

		// Make an unblock on a clock that is an hour behind. Key 1 is primary, so its twin, the same record under the
		// other key, is under key 0.
		unblock := plannedRevocation(t, Request{Match: match(t, "iss=a,sub=u"), Action: Unblock}, t0-hour)
		twin, ok := table.twin(unblock, t0)
		if !ok || twin.KeyNumber() != 0 {
			t.Fatalf("%s: Twin = %+v, %v, want a record under key 0", what, twin, ok)
		}
		r, err := stamp(table, unblock, table.Record(unblock), t0)
		if err != nil || r.Value != t0+1 || r.KeyNumber() != 1 {
			t.Fatalf("%s: Stamp = %+v, %v, want the timestamp %d under key 1", what, r, err, t0+1)
		}
		if _, err := table.Merge(r, 2, t0, false); err != nil {
			t.Fatalf("%s: Merge: %v", what, err)
		}
		wantStatus(t, what+", then unblocked", table.Check(tok, t0), Active)
	}
}

// A revocation has no twin (its record under the non-primary key) if that key has no records, or does not exist.
func TestTwinNeedsRecordsUnderASecondKey(t *testing.T) {
	block := plannedRevocation(t, Request{Match: match(t, "iss=a,sub=u"), Action: Block}, t0)
	if _, ok := newRingTable(t, twoKeyRing(t), Policy{}).twin(block, t0); ok {
		t.Error("Twin in an empty table = true, want false")
	}
	if _, ok := newTable(t, Policy{}).twin(block, t0); ok {
		t.Error("Twin in a table with one key = true, want false")
	}
}

// A token stays Active with the largest number of live shapes under both keys. The lookups for the second key must not
// use up the limit of a check, or a rotation would make tokens Unknown.
func TestSecondKeyDoesNotCountAgainstTheLookupLimit(t *testing.T) {
	table := newRingTable(t, twoKeyRing(t), Policy{})
	payload := map[string]any{"iss": "a"}
	// Give the token one claim for each shape, and store under both keys a cutoff for another value of it.
	for i := range MaxLiveShapes {
		name := fmt.Sprintf("c%02d", i)
		payload[name] = "x"

		for number := range uint8(2) {
			r := plannedRevocation(t, Request{Match: match(t, name+"=y"), Cutoff: true, IssuedBefore: t0}, t0)
			putUnderKey(t, table, number, r, t0)
		}
	}
	wantStatus(t, "64 shapes under both keys", table.Check(token(t, t0-minute, payload), t0), Active)

	// One shape more than MaxLiveShapes does no harm either.
	for number := range uint8(2) {
		r := plannedRevocation(t, Request{Match: match(t, "iss=z,c00=y"), Cutoff: true, IssuedBefore: t0}, t0)
		putUnderKey(t, table, number, r, t0)
	}
	wantStatus(t, "65 shapes under both keys", table.Check(token(t, t0-minute, payload), t0), Active)
}

// A check allocates nothing even if it must combine a block and an unblock that are under different keys.
func TestCheckOfTwoKeysAllocatesNothing(t *testing.T) {
	table := newRingTable(t, twoKeyRing(t), Policy{})
	block := func(action Action, at int64) Revocation {
		return plannedRevocation(t, Request{Match: match(t, "iss=a,sub=u"), Action: action}, at)
	}
	putUnderKey(t, table, 0, block(Block, t0), t0)
	putUnderKey(t, table, 1, block(Unblock, t0+second), t0)
	c := token(t, t0-minute, map[string]any{"iss": "a", "sub": "u"})
	var rest Rest = emptyRest{}
	if n := testing.AllocsPerRun(100, func() { table.Check(c, t0); table.CheckWith(c, t0, rest) }); n != 0 {
		t.Errorf("Check and CheckWith allocate %v times, want 0", n)
	}
}

// A partial table, which has only some of the records, holds a block. It answers Unknown as long as an unblock under
// the other key may exist elsewhere, and Revoked once that is ruled out.
func TestBlockIsUnknownWhileAnUnblockMayExistUnderTheOtherKey(t *testing.T) {
	table := newRingTable(t, twoKeyRing(t), Policy{})
	block := func(action Action, at int64) Revocation {
		return plannedRevocation(t, Request{Match: match(t, "iss=a,sub=u"), Action: action}, at)
	}
	putUnderKey(t, table, 0, block(Block, t0), t0)
	// Tell the table that blocks or unblocks of this shape exist elsewhere under key 1.
	r := block(Unblock, t0+second)
	until := uint32(t0/1000) + 3600
	if err := table.Await(LiveClass{Shape: r.Shape, Class: ClassBlock, Key: 1, Until: until}, t0); err != nil {
		t.Fatalf("Await: %v", err)
	}

	c := token(t, t0-minute, map[string]any{"iss": "a", "sub": "u"})
	maybeUnblocked := doubtfulRest(recordUnderKey(table.Ring(), 1, r).Fingerprint)
	wantUnknown(t, "an unblock may exist", table.CheckWith(c, t0, maybeUnblocked), CauseUnanswered)
	wantStatus(t, "no unblock exists", table.CheckWith(c, t0, emptyRest{}), Revoked)
}

// Await, which tells a partial table of records that exist elsewhere, refuses a key that is not in the ring.
func TestAwaitRefusesAKeyOutsideTheRing(t *testing.T) {
	table := newRingTable(t, twoKeyRing(t), Policy{}) // has the keys 0 and 1
	r := plannedRevocation(t, Request{Match: match(t, "iss=a,sub=u"), Action: Unblock}, t0+second)
	until := uint32(t0/1000) + 3600

	err := table.Await(LiveClass{Shape: r.Shape, Class: ClassBlock, Key: 2, Until: until}, t0)
	if !errors.Is(err, ErrKey) {
		t.Errorf("Await(a key that is not in the ring) = %v, want ErrKey", err)
	}
}

// doubtfulRest is a [Rest] that may hold the record with this fingerprint, and holds no other.
type doubtfulRest Fingerprint

func (d doubtfulRest) Held(f Fingerprint) (Record, Holding) {
	if f == Fingerprint(d) {
		return Record{}, Doubtful
	}
	return Record{}, Absent
}
