package revocation

import "github.com/revokd/revokd/internal/shared/tagfilter"

// A library with a filter answers Active for a token that it has never seen if none of the token's tags is listed. This
// file lists the records, and cache_stencil.go tells the library how to compute the tags.

func init() {
	tagfilter.SourceOf = func(changes any) tagfilter.Source {
		if c := changes.(*Changes); c.table != nil {
			return filterSource{c}
		}
		return nil
	}
}

// filterSource implements [tagfilter.Source].
type filterSource struct{ *Changes }

// listingOf returns the listing of a record. low is the low half of the hash of its match.
func listingOf(r *Record, low uint64) tagfilter.Listing {
	switch {
	case !canRevoke(r):
		return 0
	case r.Class == ClassIssuedBefore:
		return tagfilter.List(uint32(low), (r.Value+999)/1000)
	}
	return tagfilter.List(uint32(low), tagfilter.NoFloor)
}

// canRevoke reports whether r can change the verdict of a token for which no other record is found.
func canRevoke(r *Record) bool {
	return !r.IsPart() && !r.IsMark() && r.Class != ClassKeep && r.Class != ClassUnblock
}

func (s filterSource) Begin() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.listings == nil {
		s.listings, s.listedFrom = new([tagfilter.MaxAdded]tagfilter.Listing), s.position
	}
	s.lastRead = s.position
	return s.position
}

func (s filterSource) Added(from, to uint64) (list []tagfilter.Listing, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.listings == nil || from < s.listedFrom || from > to || to > s.position ||
		s.position-from > tagfilter.MaxAdded {
		return nil, false
	}

	for ; from < to; from++ {
		if l := s.listings[from%tagfilter.MaxAdded]; l != 0 {
			list = append(list, l)
		}
	}
	return list, true
}

// Scan also lists expired records until they are evicted, so that it does not depend on the clock.
func (s filterSource) Scan(from uint64, budget int, fn func(tagfilter.Listing)) (uint64, bool) {
	next, more := s.table.Each(Fingerprint{Hi: from}, budget, 0, func(r Record, _ uint64) {
		if !canRevoke(&r) {
			return
		}
		// Without its shape or class, no check reads the record.
		if shape := s.table.snapshot.Load().byID[r.Shape]; shape != nil {
			if class := shape.findClass(r.Class.group(), r.KeyNumber()&1); class != nil {
				fn(listingOf(&r, r.Fingerprint.Lo^class.tweak.Lo))
			}
		}
	})
	return next.Hi, more
}
