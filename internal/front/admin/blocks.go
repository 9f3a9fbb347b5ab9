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
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/shared/wire"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// Limits of the method Blocks.
const (
	defaultPageRecords = 100             // records per page if the request sets no limit
	maxPageRecords     = 1000            // the most records per page that a request may ask for
	auditSearchBudget  = 3 * time.Second // time budget for finding the rules' claim values in the audit logs
	// maxAuditSkew is how much earlier an audit line can be dated than the record it describes, because a record's
	// timestamp may be ahead of the clock.
	maxAuditSkew = revocation.MaxAheadAbsolute + 5*time.Second
)

// listBlocks serves the method Blocks. It lists the [revocation.Standing] rules, which reject even newly issued tokens:
// blocks, revoked signing keys, and minimum values of a claim (thresholds). The node's table stores only keyed hashes
// of the claims (fingerprints), so claim values, authors and comments come from the audit logs of all nodes.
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

	// Leave out the rules that the caller may not see. That depends on a rule's claim values, so only admins see a rule
	// whose values were not found. Also leave out overruled rules: during a key rotation the node has two fingerprint
	// keys, and a rule stored under one of them may have been lifted by a write under the other.
	for _, e := range groupIntoEntries(rules, lines) {
		admin := r.Caller == nil || r.Caller.Admin
		switch {
		case e.match == nil && !admin, e.match != nil && !admin && !r.Caller.Sees(*e.match):
		case e.match != nil && f.node.Table().Overruled(e.Standing, *e.match, f.node.Now()):
		default:
			one := e.toProto()
			one.Uncertain = e.match == nil && len(f.node.Table().Ring().Keys()) > 1
			if m.GetId() == "" || slices.Contains(one.GetRecords(), m.GetId()) {
				list.Entries = append(list.Entries, one)
			}
		}
	}
	return list, nil
}

// newerFirst orders rules by write time, newest first, and then by fingerprint. One write may store several records, as
// for the equivalent claim values 1 and "1". They share a write time, so they sort together.
func newerFirst(a, b revocation.Standing) int {
	return cmp.Or(cmp.Compare(b.Written, a.Written),
		cmp.Compare(a.Fingerprint.Hi, b.Fingerprint.Hi), cmp.Compare(a.Fingerprint.Lo, b.Fingerprint.Lo))
}

// ruleFilter returns a predicate that selects the rules that m asks for. The predicate is nil on an error, or if m.Id
// names no rule. If m.Id is set, ruleFilter also normalizes it and raises m.Most to the maximum.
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
		one, ok := f.node.Table().Standing(id, f.node.Now())
		m.Id = id.Hex()
		m.Most = maxPageRecords
		if !ok {
			return nil, nil
		}

		// One rule may be stored as several records, which share a write time. Select all with that time.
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
			return nil, errMalformedCursor
		}
		within = func(s revocation.Standing) bool { return newerFirst(last, s) < 0 }
	}

	return func(s revocation.Standing) bool { return (class == 0 || s.Class == class) && within(s) }, nil
}

// pageOfRules returns the page of rules that m asks for, newest first. next is the cursor of the following page, or ""
// on the last page.
func (f *Front) pageOfRules(
	ctx context.Context, m *pb.BlocksRequest,
) (page []revocation.Standing, next string, _ error) {
	if m.GetMost() < 0 || m.GetMost() > maxPageRecords {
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

	// The scan yields records in no order. To bound its memory, periodically sort them and keep only the newest
	// maxKept. That is enough for a page, for extending it to the end of a write (see below), and for one more record,
	// which shows that another page follows.
	pageSize := cmp.Or(int(m.GetMost()), defaultPageRecords)
	maxKept := pageSize + revocation.MaxRecords + 1
	shorten := func() {
		slices.SortFunc(page, newerFirst)
		page = page[:min(len(page), maxKept)]
	}
	f.node.Table().EachStanding(f.node.Now(), func(s revocation.Standing) bool {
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

	// Read all pages of the search. The time budget is checked only between pages, so running out of it gives a partial
	// result instead of an error.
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

// blockEntry is one item in the response of Blocks: a rule, the records that store it, and its details from the audit
// log.
type blockEntry struct {
	revocation.Standing
	fingerprints    []string          // the fingerprints in hex; never empty
	latestAuditLine *audit.Line       // the audit line of the latest write; nil if none was found
	match           *revocation.Match // the claim values; nil if no audit line has them
}

// groupIntoEntries groups records (rules) into entries, and adds the details from the audit lines. Records belong
// together if one audit line lists them. A record without an audit line is an entry of its own: equal write times prove
// nothing, because two users can be blocked in the same millisecond.
func groupIntoEntries(rules []revocation.Standing, lines []audit.Line) (entries []blockEntry) {
	byID := map[string]revocation.Standing{}
	entryByID := map[string]*blockEntry{}
	for _, s := range rules {
		byID[s.Fingerprint.Hex()] = s
	}

	// The lines are sorted newest first. The first one that names a record creates its entry.
	for i := range lines {
		l := &lines[i]
		s, ok := byID[l.Match]
		// The search also returns lines that only mention a fingerprint, in their field About. Such a line may have
		// written a rule that is not on this page.
		if !ok {
			continue
		}

		// A block that a longer one has covered must not replace its author and comment.
		if l.Outcome == "covered" && s.Class == revocation.ClassBlock {
			continue
		}

		e := entryByID[l.Match]
		if e == nil {
			e = &blockEntry{Standing: s}
			// A line that is older than the record describes an earlier write, with another author and comment.
			if !l.Time.Before(time.UnixMilli(s.Written).Add(-maxAuditSkew)) {
				e.latestAuditLine = l
			}
			for _, id := range append([]string{l.Match}, l.Also...) {
				if other, ok := byID[id]; ok && entryByID[id] == nil && other.Written == s.Written {
					entryByID[id] = e
					e.fingerprints = append(e.fingerprints, id)
				}
			}
		}

		// Not every line has the claim values. Take them from the newest one that does.
		var m revocation.Match
		if e.match == nil && e.Fingerprint == s.Fingerprint && l.Values != nil && m.UnmarshalJSON(l.Values) == nil {
			e.match = &m
		}
	}

	// Return the entries in the order of rules. An entry with several records is returned only once, for the record
	// that it embeds.
	for _, s := range rules {
		e := cmp.Or(entryByID[s.Fingerprint.Hex()],
			&blockEntry{Standing: s, fingerprints: []string{s.Fingerprint.Hex()}})
		if len(s.Shape.Names) == 0 { // a rule for all tokens has no claim values to find in the audit log
			e.match = new(revocation.Match)
		}
		if e.Fingerprint == s.Fingerprint {
			entries = append(entries, *e)
		}
	}
	return entries
}

func (e *blockEntry) toProto() *pb.BlockEntry {
	m := &pb.BlockEntry{Id: e.fingerprints[0], Records: e.fingerprints, Rule: connectapi.Rule(e.Rule)}
	if e.Written != 0 {
		m.Rule.Since = timestamppb.New(time.UnixMilli(e.Written))
	}
	if e.match != nil {
		m.Match = wire.MatchMessage(*e.match)
	}
	if e.latestAuditLine != nil {
		m.Author = e.latestAuditLine.Who
		m.Comment = e.latestAuditLine.Comment
	}
	return m
}
