package revocation

import (
	"fmt"
	"slices"
	"testing"

	"github.com/revokd/revokd/internal/shared/tagfilter"
)

// sourceOf returns the table as the filter of a library sees it.
func sourceOf(table *Table) tagfilter.Source { return tagfilter.SourceOf(table.Changes()) }

// tagOf returns the tag of a match such as "iss=i,sub=u" under a fingerprint key.
func tagOf(t *testing.T, key Key, text string) uint32 {
	t.Helper()
	m := match(t, text)
	return uint32(key.stateAfterNames(m.Names()).hash(m.values()).Lo)
}

// scanAll returns the sorted listings of a whole scan with this budget, and the number of calls that it took.
func scanAll(s tagfilter.Source, budget int) (list []tagfilter.Listing, calls int) {
	for from, more := uint64(0), true; more; calls++ {
		from, more = s.Scan(from, budget, func(l tagfilter.Listing) { list = append(list, l) })
	}
	slices.Sort(list)
	return list, calls
}

// addedSince returns the sorted listings of the changes since a position.
func addedSince(t *testing.T, s tagfilter.Source, from uint64) []tagfilter.Listing {
	t.Helper()
	to := s.Begin()
	list, ok := s.Added(from, to)
	if !ok {
		t.Fatalf("Added(%d, %d) = false, want true", from, to)
	}
	slices.Sort(list)
	return list
}

// wantListed fails the test unless both a scan and the changes since the position from have exactly these listings.
func wantListed(t *testing.T, what string, s tagfilter.Source, from uint64, want ...tagfilter.Listing) {
	t.Helper()
	slices.Sort(want)
	if got, _ := scanAll(s, 1000); !slices.Equal(got, want) {
		t.Errorf("%s: Scan() lists %x, want %x", what, got, want)
	}
	if got := addedSince(t, s, from); !slices.Equal(got, want) {
		t.Errorf("%s: Added() = %x, want %x", what, got, want)
	}
}

// A record that can revoke a token is listed under the tag of its match. Only a cutoff has a floor: the first whole
// second that it lets pass, since a library reads no fraction of iat. Exemptions, unblocks and parts are not listed.
func TestRecordIsListedWithItsTagAndFloor(t *testing.T) {
	const user, cutoff = "iss=i,sub=u", t0 - minute
	session := []Match{match(t, "sid=s")}

	for name, c := range map[string]struct {
		match   string
		request Request
		floor   int64 // 0 if nothing is listed
	}{
		"a deny":                     {"iss=i,jti=j", Request{}, tagfilter.NoFloor},
		"a block":                    {user, Request{Action: Block}, tagfilter.NoFloor},
		"a threshold":                {user, Request{Below: &Below{"ver", 3}}, tagfilter.NoFloor},
		"a cutoff at a whole second": {user, Request{IssuedBefore: cutoff}, cutoff / 1000},
		"a cutoff 1 ms later":        {user, Request{IssuedBefore: cutoff + 1}, cutoff/1000 + 1},
		"a cutoff 999 ms later":      {user, Request{IssuedBefore: cutoff + 999}, cutoff/1000 + 1},
		"a cutoff with an exemption": {user, Request{IssuedBefore: cutoff, Keep: session}, cutoff / 1000},
		"an unblock":                 {user, Request{Action: Unblock}, 0},
	} {
		n := &testNode{Table: newTable(t, Policy{})}
		s := sourceOf(n.Table)
		from := s.Begin()
		c.request.Match = match(t, c.match)
		n.mustWrite(t, c.request, t0)

		var want []tagfilter.Listing
		if c.floor != 0 {
			want = append(want, tagfilter.List(tagOf(t, testKey, c.match), c.floor))
		}
		wantListed(t, name, s, from, want...)
	}
}

// The state of a family of refresh tokens (Mark) changes no verdict, and is not listed.
func TestMarkIsNotListed(t *testing.T) {
	table := newTable(t, Policy{})
	s := sourceOf(table)
	from := s.Begin()
	storeMark(t, table, refreshWithFamilyClaim(t, table), 1)
	wantListed(t, "a mark", s, from)
}

// During a key rotation each record is listed under the key that it was written with, whatever that key's number.
func TestRecordIsListedUnderItsOwnKey(t *testing.T) {
	thirdKey := Key{15: 2}
	table := newRingTable(t, withKeyAdded(t, withKeyDropped(t, twoKeyRing(t), testKey), thirdKey), Policy{})
	s := sourceOf(table)
	from := s.Begin()

	putUnderKey(t, table, 1, plannedRevocation(t, Request{Match: match(t, "iss=i,jti=a")}, t0), t0)
	putUnderKey(t, table, 2, plannedRevocation(t, Request{Match: match(t, "iss=i,sid=b")}, t0), t0)
	wantListed(t, "two keys", s, from,
		tagfilter.List(tagOf(t, otherKey, "iss=i,jti=a"), tagfilter.NoFloor),
		tagfilter.List(tagOf(t, thirdKey, "iss=i,sid=b"), tagfilter.NoFloor))
}

// A scan in small batches lists every record once.
func TestScanInBatchesListsEveryRecordOnce(t *testing.T) {
	table := newTable(t, Policy{})
	var want []tagfilter.Listing
	for i := range 200 {
		text := fmt.Sprint("iss=i,jti=j", i)
		write(t, table, Request{Match: match(t, text)}, t0)
		want = append(want, tagfilter.List(tagOf(t, testKey, text), tagfilter.NoFloor))
	}
	slices.Sort(want)

	got, calls := scanAll(sourceOf(table), 20)
	if !slices.Equal(got, want) {
		t.Errorf("Scan(budget 20) lists %x, want %x", got, want)
	}
	if calls < 2 {
		t.Errorf("Scan(budget 20) lists 200 records in %d call, want several", calls)
	}
}

// An expired record stays listed until it is evicted, because a scan knows no time.
func TestScanListsARecordUntilItIsEvicted(t *testing.T) {
	table := newTable(t, Policy{})
	const longAgo = t0 - 3650*day
	write(t, table, Request{Match: match(t, "iss=i,jti=j"), ExpiresAt: longAgo + minute}, longAgo)
	if got, _ := scanAll(sourceOf(table), 1000); len(got) != 1 {
		t.Errorf("Scan() before Sweep lists %x, want one record", got)
	}

	table.Sweep(t0)
	if got, _ := scanAll(sourceOf(table), 1000); len(got) != 0 {
		t.Errorf("Scan() after Sweep lists %x, want none", got)
	}
}

// Writes that follow each other in one slot may share an entry of the log, but no tag and no higher floor gets lost.
func TestAddedLosesNothingWithinOneSlot(t *testing.T) {
	type listings = []tagfilter.Listing
	low, high, other := tagfilter.List(1, 100), tagfilter.List(1, 200), tagfilter.List(2, 50)

	for name, c := range map[string]struct{ written, want listings }{
		"a higher floor":          {listings{low, high}, listings{high}},
		"a lower floor":           {listings{high, low}, listings{high}},
		"another tag":             {listings{low, other}, listings{low, other}},
		"a part after its record": {listings{low, 0}, listings{low}},
		"a record after its part": {listings{0, low}, listings{low}},
	} {
		table := newTable(t, Policy{})
		s := sourceOf(table)
		from := s.Begin()
		for _, l := range c.written {
			table.Changes().add(9, l)
		}

		if got := addedSince(t, s, from); !slices.Equal(got, c.want) {
			t.Errorf("%s: Added() after %x = %x, want %x", name, c.written, got, c.want)
		}
	}
}

// A change after Begin gets a later position, even in the slot of the last change before it. If the two shared an entry
// of the log, neither the filter's scan nor Added would be sure to have it.
func TestChangeAfterBeginIsAdded(t *testing.T) {
	table := newTable(t, Policy{})
	s := sourceOf(table)
	table.Changes().add(9, tagfilter.List(1, 100))

	for _, l := range []tagfilter.Listing{tagfilter.List(1, 200), tagfilter.List(1, 300)} {
		from := s.Begin()
		table.Changes().add(9, l)
		if got := addedSince(t, s, from); len(got) != 1 || got[0] != l {
			t.Errorf("Added(since Begin) = %x, want only %x", got, l)
		}
	}
}

// Added answers only for the last MaxAdded changes since the first Begin. Any other answer would be incomplete.
func TestAddedRefusesPositionsThatItDoesNotKnow(t *testing.T) {
	table := newTable(t, Policy{})
	s, changes := sourceOf(table), table.Changes()

	// The change at each position has that position as its tag.
	listingAt := func(position uint64) tagfilter.Listing { return tagfilter.List(uint32(position), 1) }
	logUntil := func(end uint64) {
		for changes.position < end {
			changes.add(Slot(1+changes.position), listingAt(changes.position))
		}
	}
	wantAdded := func(from, to uint64, wantOK bool) {
		t.Helper()
		var want []tagfilter.Listing
		for position := from; wantOK && position < to; position++ {
			want = append(want, listingAt(position))
		}
		if got, ok := s.Added(from, to); ok != wantOK || !slices.Equal(got, want) {
			t.Errorf("Added(%d, %d) at position %d = %x, %t; want %x, %t",
				from, to, changes.position, got, ok, want, wantOK)
		}
	}

	// The log keeps no listings until somebody asks for a filter.
	logUntil(5)
	wantAdded(5, 5, false)

	// A second Begin forgets nothing.
	s.Begin()
	logUntil(10)
	s.Begin()
	wantAdded(5, 10, true)
	wantAdded(6, 8, true)
	wantAdded(10, 10, true)
	wantAdded(4, 10, false)
	wantAdded(8, 7, false)
	wantAdded(5, 11, false)

	// The ring buffer wraps around, and overwrites the changes before position 7.
	logUntil(tagfilter.MaxAdded + 7)
	wantAdded(7, 9, true)
	wantAdded(tagfilter.MaxAdded-2, tagfilter.MaxAdded+7, true)
	wantAdded(6, 9, false)
}

// A log without a table has no source, so that no library takes it for a table without revocations.
func TestLogWithoutTableHasNoSource(t *testing.T) {
	if s := tagfilter.SourceOf(NewChanges()); s != nil {
		t.Errorf("SourceOf(NewChanges()) = a %T, want nil", s)
	}
}
