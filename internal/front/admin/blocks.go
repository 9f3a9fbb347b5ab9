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
	"github.com/revokd/revokd/internal/connectapi"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/wire"
	pb "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// Limits of Blocks.
const (
	usualRecords = 100
	mostRecords  = 1000
	namesFor     = 3 * time.Second // no further search of the audits begins after this time
	// lineSkew is how much earlier than its record a line can be dated: a stamp may be ahead of the clock.
	lineSkew = revocation.MaxAheadAbsolute + 5*time.Second
)

// listBlocks lists the standing rules of the table, and adds what the audits of all nodes know of them.
func (f *Front) listBlocks(ctx context.Context, r *server.Request, m *pb.BlocksRequest) (*pb.BlocksResponse, error) {
	if r.Caller.Unnamed() {
		return nil, refusal.ErrNotForApps
	}
	rules, next, err := f.standing(ctx, m)
	if err != nil {
		return nil, err
	}
	list := &pb.BlocksResponse{Next: next, Stale: !f.cfg.Checker.Fresh()}
	lines, err := f.linesOf(ctx, r, rules, list)
	if err != nil {
		return nil, err
	}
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

// newerFirst is the order of the list. The spellings of a name have one time, and so are neighbours.
func newerFirst(a, b revocation.Standing) int {
	return cmp.Or(cmp.Compare(b.Written, a.Written),
		cmp.Compare(a.Fingerprint.Hi, b.Fingerprint.Hi), cmp.Compare(a.Fingerprint.Lo, b.Fingerprint.Lo))
}

// selection returns what tells the rules of a page from the others, or nil if there are none. It also brings the id
// into its usual form.
func (f *Front) selection(m *pb.BlocksRequest) (func(revocation.Standing) bool, error) {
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
		if m.Id, m.Most = id.Hex(), mostRecords; !ok {
			return nil, nil
		}
		within = func(s revocation.Standing) bool {
			return s.Written == one.Written && (s.Written != 0 || s.Fingerprint == id)
		}
	case m.GetBefore() != "":
		written, id, _ := strings.Cut(m.GetBefore(), "-")
		var last revocation.Standing
		var errs [2]error
		last.Written, errs[0] = strconv.ParseInt(written, 10, 64)
		if last.Fingerprint, errs[1] = revocation.ParseFingerprint(id); cmp.Or(errs[:]...) != nil {
			return nil, errCursor
		}
		within = func(s revocation.Standing) bool { return newerFirst(last, s) < 0 }
	}
	return func(s revocation.Standing) bool { return (class == 0 || s.Class == class) && within(s) }, nil
}

// standing returns the rules of a page, and where the next one begins.
func (f *Front) standing(ctx context.Context, m *pb.BlocksRequest) (page []revocation.Standing, next string, _ error) {
	if m.GetMost() < 0 || m.GetMost() > mostRecords {
		return nil, "", refusal.Bad("most", "out_of_range", "integer", "1 to 1000")
	}
	selected, err := f.selection(m)
	if selected == nil {
		return nil, "", err
	}
	select { // a scan takes a core
	case f.scans <- struct{}{}:
		defer func() { <-f.scans }()
	case <-ctx.Done():
		return nil, "", ctx.Err()
	}
	most := cmp.Or(int(m.GetMost()), usualRecords)
	room := most + revocation.MaxRecords + 1
	shorten := func() {
		slices.SortFunc(page, newerFirst)
		page = page[:min(len(page), room)]
	}
	f.node.EachStanding(func(s revocation.Standing) bool {
		if selected(s) {
			if page = append(page, s); len(page) == 4*room {
				shorten()
			}
		}
		return ctx.Err() == nil
	})
	shorten()
	for most < min(len(page), room-1) && page[most].Written == page[most-1].Written { // spellings stay together
		most++
	}
	if most < len(page) {
		page = page[:most]
		next = fmt.Sprintf("%d-%s", page[most-1].Written, page[most-1].Fingerprint.Hex())
	}
	return page, next, ctx.Err()
}

// line has the members of a line of the audit that the list needs.
type line struct {
	Event, Who, Comment, Match, Rule string
	Also                             []string
	Values                           json.RawMessage
	Time                             time.Time
}

// linesOf returns the lines that have written rules, the newest first. It notes in the list what is missing.
func (f *Front) linesOf(
	ctx context.Context, r *server.Request, rules []revocation.Standing, list *pb.BlocksResponse,
) (lines []line, _ error) {
	if len(rules) == 0 {
		return nil, nil
	}
	q := &pb.AuditRequest{Outcomes: []string{"revoked", "covered", "unconfirmed", "withdrawn"}, Most: audit.MaxFound}
	for _, s := range rules {
		q.Fingerprints = binary.BigEndian.AppendUint64(q.Fingerprints, s.Fingerprint.Hi)
		q.Fingerprints = binary.BigEndian.AppendUint64(q.Fingerprints, s.Fingerprint.Lo)
	}
	if oldest := rules[len(rules)-1].Written; oldest != 0 {
		q.From = timestamppb.New(time.UnixMilli(oldest).Add(-lineSkew))
	}
	patience, cancel := context.WithTimeout(ctx, namesFor)
	defer cancel()
	for {
		found, err := f.searchAudit(ctx, r, q)
		if err != nil {
			return nil, err
		}
		for _, text := range found.GetLines() {
			var l line
			if json.Unmarshal([]byte(text.GetLine()), &l) == nil && l.Event == "write" && l.Rule != "unblock" {
				lines = append(lines, l)
			}
		}
		list.Silent, q.Before = found.GetSilent(), found.GetNext()
		if list.Unsearched = q.GetBefore() != ""; !list.GetUnsearched() || patience.Err() != nil {
			return lines, nil
		}
	}
}

// entry is a rule with its other spellings, and what the audit says.
type entry struct {
	revocation.Standing
	records []string
	latest  *line             // nil: the line of the latest write is gone
	match   *revocation.Match // nil: no line has it
}

// entriesOf joins the rules that one line has written. Without a line each record is an entry of its own: two users
// can be blocked in the same millisecond.
func entriesOf(rules []revocation.Standing, lines []line) (entries []entry) {
	byID, of := map[string]revocation.Standing{}, map[string]*entry{}
	for _, s := range rules {
		byID[s.Fingerprint.Hex()] = s
	}
	for i := range lines {
		l := &lines[i]
		s, ok := byID[l.Match]
		if !ok { // the line is about a part of the match
			continue
		}
		e := of[l.Match]
		if e == nil {
			e = &entry{Standing: s}
			if !l.Time.Before(time.UnixMilli(s.Written).Add(-lineSkew)) {
				e.latest = l
			}
			for _, id := range append([]string{l.Match}, l.Also...) {
				if other, ok := byID[id]; ok && of[id] == nil && other.Written == s.Written {
					of[id], e.records = e, append(e.records, id)
				}
			}
		}
		var m revocation.Match
		if e.match == nil && e.Fingerprint == s.Fingerprint && l.Values != nil && m.UnmarshalJSON(l.Values) == nil {
			e.match = &m
		}
	}
	for _, s := range rules {
		e := cmp.Or(of[s.Fingerprint.Hex()], &entry{Standing: s, records: []string{s.Fingerprint.Hex()}})
		if len(s.Shape.Names) == 0 { // a rule for all tokens needs no name
			e.match = new(revocation.Match)
		}
		if e.Fingerprint == s.Fingerprint {
			entries = append(entries, *e)
		}
	}
	return entries
}

func (e *entry) message() *pb.BlockEntry {
	m := &pb.BlockEntry{Id: e.records[0], Records: e.records, Rule: connectapi.Rule(e.Rule)}
	if e.Written != 0 {
		m.Rule.Since = timestamppb.New(time.UnixMilli(e.Written))
	}
	if e.match != nil {
		m.Match = wire.MatchMessage(*e.match)
	}
	if e.latest != nil {
		m.Author, m.Comment = e.latest.Who, e.latest.Comment
	}
	return m
}
