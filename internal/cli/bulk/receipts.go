package bulk

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/internal/shared/view"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// receipts has the receipts of several chunks, without those that another one covers.
type receipts []*revokdv1.Receipt

// covers reports whether a node that holds the writes of a also holds those of b.
func covers(a, b *revokdv1.Receipt) bool {
	return b != nil && !slices.ContainsFunc(b.GetPositions(), func(p *revokdv1.Position) bool {
		return !slices.ContainsFunc(a.GetPositions(), func(q *revokdv1.Position) bool {
			return q.GetOrigin() == p.GetOrigin() && q.GetNumber() >= p.GetNumber()
		})
	})
}

// without returns the receipts that r does not cover. A nil one, for writes at unknown positions, always stays.
func (list receipts) without(r *revokdv1.Receipt) receipts {
	return slices.DeleteFunc(list, func(old *revokdv1.Receipt) bool { return covers(r, old) })
}

// with adds r, unless a receipt in the list covers it, and drops the receipts that r covers.
func (list receipts) with(r *revokdv1.Receipt) receipts {
	if slices.ContainsFunc(list, func(old *revokdv1.Receipt) bool { return covers(old, r) }) {
		return list
	}
	return append(list.without(r), r)
}

// merged returns the last receipt, with the positions and consistency tokens of all. The list must not be empty.
func (list receipts) merged() *revokdv1.Receipt {
	all := proto.CloneOf(list[len(list)-1])
	for _, r := range list[:len(list)-1] {
		all.Positions = append(all.Positions, r.GetPositions()...)
		all.After += "," + r.GetAfter()
	}

	if len(all.GetAfter()) > view.MaxAfter || slices.Contains(strings.Split(all.GetAfter(), ","), "") {
		all.After = "" // too long or incomplete, so it is left out
	}
	return all
}
