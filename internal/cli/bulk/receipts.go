package bulk

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/internal/shared/view"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// receipts collects the node's receipts for several chunks. A receipt identifies writes by their positions in the
// replication log. Redundant receipts are dropped; see [covers].
type receipts []*revokdv1.Receipt

// covers reports whether receipt a includes all writes of receipt b. Each origin (the node that accepted a write)
// numbers its writes in order, so that is the case if a has the same or a higher number for each origin in b.
func covers(a, b *revokdv1.Receipt) bool {
	return b != nil && !slices.ContainsFunc(b.GetPositions(), func(p *revokdv1.Position) bool {
		return !slices.ContainsFunc(a.GetPositions(), func(q *revokdv1.Position) bool {
			return q.GetOrigin() == p.GetOrigin() && q.GetNumber() >= p.GetNumber()
		})
	})
}

// removeCoveredBy removes the receipts that r covers. A nil entry stands for a chunk that got no receipt, and is never
// removed.
func (list receipts) removeCoveredBy(r *revokdv1.Receipt) receipts {
	return slices.DeleteFunc(list, func(old *revokdv1.Receipt) bool { return covers(r, old) })
}

// add adds r, unless a receipt in the list covers it, and drops the receipts that r covers.
func (list receipts) add(r *revokdv1.Receipt) receipts {
	if slices.ContainsFunc(list, func(old *revokdv1.Receipt) bool { return covers(old, r) }) {
		return list
	}
	return append(list.removeCoveredBy(r), r)
}

// merged combines the list into one receipt: a copy of the last, extended by the Positions and the After values of the
// others. The list must not be empty.
func (list receipts) merged() *revokdv1.Receipt {
	all := proto.CloneOf(list[len(list)-1])
	for _, r := range list[:len(list)-1] {
		all.Positions = append(all.Positions, r.GetPositions()...)
		all.After += "," + r.GetAfter()
	}

	if len(all.GetAfter()) > view.MaxAfter || slices.Contains(strings.Split(all.GetAfter(), ","), "") {
		all.After = "" // the joined value is too long, or a receipt had no After
	}
	return all
}
