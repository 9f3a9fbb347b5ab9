package admin

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/shared/wire"
	pb "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// Limits of the method Blocks.
const (
	defaultRecords    = 100             // per page
	maxRecords        = 1000            // per page
	auditSearchBudget = 3 * time.Second // time budget for finding the rules' claim values in the audit logs
	// maxAuditSkew is how much earlier an audit line can be dated than the record it describes, because a record's
	// timestamp may be ahead of the clock.
	maxAuditSkew = revocation.MaxAheadAbsolute + 5*time.Second
)

// listBlocks lists the standing rules, which also reject later logins: blocks, revoked signing keys and thresholds. The
// table holds only fingerprints, so names, authors and comments come from the audit logs of all nodes.
func (f *Front) listBlocks(ctx context.Context, r *server.Request, m *pb.BlocksRequest) (*pb.BlocksResponse, error) {
	if r.Caller.Unnamed() {
		return nil, refusal.ErrNotForApps
	}

	rules, next, err := f.pageOfRules(ctx, m)
	if err != nil {
		return nil, err
	}

	list := &pb.BlocksResponse{Next: next, Stale: !f.cfg.Checker.Fresh()}
	lines, err := f.auditLinesOf(ctx, r, rules, list)
	if err != nil {
		return nil, err
	}

	// Leave out the rules that the caller may not see, and those that were lifted under the other key of a key
	// rotation. A rule whose claim values are unknown cannot be compared with the caller's grants, so only admins see
	// it.
	for _, e := range entriesOf(rules, lines) {
		admin := r.Caller == nil || r.Caller.Admin
		switch {
		case e.match == nil && !admin, e.match != nil && !admin && !r.Caller.Sees(*e.match):
		case e.match != nil && f.node.Overruled(e.Standing, *e.match):
		default:
			one := e.message()
			one.Uncertain = e.match == nil && f.node.Rotating()
			if m.GetId() == "" || slices.Contains(one.GetRecords(), m.GetId()) {
				list.Entries = append(list.Entries, one)
			}
		}
	}
	return list, nil
}

// newerFirst is the order of the list. The records for equivalent values (1 and "1") share a write time, so they are
// adjacent.
func newerFirst(a, b revocation.Standing) int {
	return cmp.Or(cmp.Compare(b.Written, a.Written),
		cmp.Compare(a.Fingerprint.Hi, b.Fingerprint.Hi), cmp.Compare(a.Fingerprint.Lo, b.Fingerprint.Lo))
}

// ruleFilter returns a filter for the rules that m asks for, or nil if there can be none. It also normalizes m.Id.
func (f *Front) ruleFilter(m *pb.BlocksRequest) (func(revocation.Standing) bool, error) {
	class, known := map[pb.RuleKind]revocation.Class{
		pb.RuleKind_RULE_KIND_UNSPECIFIED: 0, pb.RuleKind_RULE_KIND_BLOCK: revocation.ClassBlock,
		pb.RuleKind_RULE_KIND_DENY: revocation.ClassDeny, pb.RuleKind_RULE_KIND_BELOW: revocation.ClassBelow,
	}[m.GetKind()]
	if !known {
		return nil, refusal.Bad("kind", "out_of_range", "integer", "RULE_KIND_BLOCK, RULE_KIND_DENY or RULE_KIND_BELOW")
	}

	within := func(revocation.Standing) bool { return true }
	switch {
	case m.GetId() != "" && m.GetBefore() != "":
		return nil, refusal.Bad("before", "conflict", "", "either id or before")
	case m.GetId() != "":
		id, err := revocation.ParseFingerprint(m.GetId())
		if err != nil {
			return nil, err
		}
		one, ok := f.node.Standing(id)
		m.Id = id.Hex()
		m.Most = maxRecords
		if !ok {
			return nil, nil
		}

		// Select all records that were written at the same time, because one entry may consist of several.
		within = func(s revocation.Standing) bool {
			return s.Written == one.Written && (s.Written != 0 || s.Fingerprint == id)
		}
	case m.GetBefore() != "":
		// The cursor consists of the write time and the fingerprint of the previous page's last record.
		written, id, _ := strings.Cut(m.GetBefore(), "-")
		var last revocation.Standing
		var errs [2]error
		last.Written, errs[0] = strconv.ParseInt(written, 10, 64)
		last.Fingerprint, errs[1] = revocation.ParseFingerprint(id)
		if cmp.Or(errs[:]...) != nil {
			return nil, errCursor
		}
		within = func(s revocation.Standing) bool { return newerFirst(last, s) < 0 }
	}

	return func(s revocation.Standing) bool { return (class == 0 || s.Class == class) && within(s) }, nil
}

// pageOfRules returns one page of standing rules (those that also reject later logins), and the cursor of the next
// page.
func (f *Front) pageOfRules(
	ctx context.Context, m *pb.BlocksRequest,
) (page []revocation.Standing, next string, _ error) {
	if m.GetMost() < 0 || m.GetMost() > maxRecords {
		return nil, "", refusal.Bad("most", "out_of_range", "integer", "1 to 1000")
	}

	selected, err := f.ruleFilter(m)
	if selected == nil {
		return nil, "", err
	}

	select { // a scan occupies a core, so only one runs at a time
	case f.scanSlots <- struct{}{}:
		defer func() { <-f.scanSlots }()
	case <-ctx.Done():
		return nil, "", ctx.Err()
	}

	// The scan is unordered. To bound its memory, sort now and then and keep only the newest records: one page, the
	// rest of the page's last write, and one more record that shows whether another page follows.
	pageSize := cmp.Or(int(m.GetMost()), defaultRecords)
	maxKept := pageSize + revocation.MaxRecords + 1
	shorten := func() {
		slices.SortFunc(page, newerFirst)
		page = page[:min(len(page), maxKept)]
	}
	f.node.EachStanding(func(s revocation.Standing) bool {
		if selected(s) {
			page = append(page, s)
			if len(page) == 4*maxKept {
				shorten()
			}
		}
		return ctx.Err() == nil
	})

	shorten()

	// Extend the page so that the records of one write stay together.
	for pageSize < min(len(page), maxKept-1) && page[pageSize].Written == page[pageSize-1].Written {
		pageSize++
	}
	if pageSize < len(page) {
		page = page[:pageSize]
		next = fmt.Sprintf("%d-%s", page[pageSize-1].Written, page[pageSize-1].Fingerprint.Hex())
	}
	return page, next, ctx.Err()
}

// auditLinesOf returns the audit lines of the writes that created the rules, newest first. It records in list which
// nodes did not answer, and whether the search was cut short.
func (f *Front) auditLinesOf(
	ctx context.Context, r *server.Request, rules []revocation.Standing, list *pb.BlocksResponse,
) (lines []audit.Line, _ error) {
	if len(rules) == 0 {
		return nil, nil
	}

	q := &pb.AuditRequest{Outcomes: []string{"revoked", "covered", "unconfirmed", "withdrawn"}, Most: audit.MaxFound}
	for _, s := range rules {
		q.Fingerprints = binary.BigEndian.AppendUint64(q.Fingerprints, s.Fingerprint.Hi)
		q.Fingerprints = binary.BigEndian.AppendUint64(q.Fingerprints, s.Fingerprint.Lo)
	}
	if oldest := rules[len(rules)-1].Written; oldest != 0 {
		q.From = timestamppb.New(time.UnixMilli(oldest).Add(-maxAuditSkew))
	}

	// Read page after page. The time budget is checked only between pages, so that running out of it is no error.
	budget, cancel := context.WithTimeout(ctx, auditSearchBudget)
	defer cancel()
	for {
		found, err := f.searchAudit(ctx, r, q)
		if err != nil {
			return nil, err
		}
		for _, text := range found.GetLines() {
			var l audit.Line
			if json.Unmarshal([]byte(text.GetLine()), &l) == nil && l.Event == "write" && l.Rule != "unblock" {
				lines = append(lines, l)
			}
		}

		list.Silent = found.GetSilent()
		q.Before = found.GetNext()
		list.Unsearched = q.GetBefore() != ""
		if !list.GetUnsearched() || budget.Err() != nil {
			return lines, nil
		}
	}
}

// blockEntry is one item of the list: a rule, all records that were written for it, and its details from the audit log.
type blockEntry struct {
	revocation.Standing
	records []string          // the fingerprints in hex; never empty
	latest  *audit.Line       // the audit line of the latest write; nil if none was found
	match   *revocation.Match // the claim values; nil if no audit line has them
}

// entriesOf groups the rules that one audit line has written. A record without an audit line is an entry of its own,
// because two users can be blocked in the same millisecond.
func entriesOf(rules []revocation.Standing, lines []audit.Line) (entries []blockEntry) {
	byID := map[string]revocation.Standing{}
	entryByID := map[string]*blockEntry{}
	for _, s := range rules {
		byID[s.Fingerprint.Hex()] = s
	}

	// The lines are sorted newest first. The first one that names a record creates its entry.
	for i := range lines {
		l := &lines[i]
		s, ok := byID[l.Match]
		if !ok { // the line is for another rule, and was found only through its "about" field
			continue
		}

		e := entryByID[l.Match]
		if e == nil {
			e = &blockEntry{Standing: s}
			// A line that is older than the record describes an earlier write, with another author and comment.
			if !l.Time.Before(time.UnixMilli(s.Written).Add(-maxAuditSkew)) {
				e.latest = l
			}
			for _, id := range append([]string{l.Match}, l.Also...) {
				if other, ok := byID[id]; ok && entryByID[id] == nil && other.Written == s.Written {
					entryByID[id] = e
					e.records = append(e.records, id)
				}
			}
		}

		// Not every line has the claim values. Take them from the newest one that does.
		var m revocation.Match
		if e.match == nil && e.Fingerprint == s.Fingerprint && l.Values != nil && m.UnmarshalJSON(l.Values) == nil {
			e.match = &m
		}
	}

	// Return each entry once, at the position of its main record.
	for _, s := range rules {
		e := cmp.Or(entryByID[s.Fingerprint.Hex()], &blockEntry{Standing: s, records: []string{s.Fingerprint.Hex()}})
		if len(s.Shape.Names) == 0 { // a rule for all tokens has no claim values to find in the audit log
			e.match = new(revocation.Match)
		}
		if e.Fingerprint == s.Fingerprint {
			entries = append(entries, *e)
		}
	}
	return entries
}

func (e *blockEntry) message() *pb.BlockEntry {
	m := &pb.BlockEntry{Id: e.records[0], Records: e.records, Rule: connectapi.Rule(e.Rule)}
	if e.Written != 0 {
		m.Rule.Since = timestamppb.New(time.UnixMilli(e.Written))
	}
	if e.match != nil {
		m.Match = wire.MatchMessage(*e.match)
	}
	if e.latest != nil {
		m.Author = e.latest.Who
		m.Comment = e.latest.Comment
	}
	return m
}
