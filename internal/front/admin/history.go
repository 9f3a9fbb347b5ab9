package admin

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/shared/pki"
	pb "github.com/revokd/revokd/proto/revokd/v1"
	rpc "github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Limits of the method Audit.
const (
	defaultAuditLines = 100      // default number of lines in an answer
	fingerprintSize   = 16       // bytes
	maxFingerprints   = 16_384   // fingerprints in one request
	maxCursorBytes    = 16 << 10 // bytes of AuditRequest.before
)

// searchAudit searches the audit logs of all nodes and merges the lines. Audit logs are not replicated: each node logs
// only the requests that it has served.
func (f *Front) searchAudit(ctx context.Context, _ *server.Request, m *pb.AuditRequest) (*pb.AuditResponse, error) {
	switch {
	case m.GetMost() == 0:
		m.Most = defaultAuditLines
	case m.GetMost() < 0 || m.GetMost() > audit.MaxFound:
		return nil, refusal.Bad("most", "out_of_range", "integer", "1 to 1000")
	}
	if err := f.replaceClaimsWithFingerprints(ctx, m); err != nil {
		return nil, err
	}
	if m.GetLocal() {
		return f.searchLocalAudit(ctx, m)
	}

	at, err := parseCursor(m.GetBefore())
	if err != nil {
		return nil, err
	}
	self := f.node.Status().Name
	own, err := f.searchLocalAudit(ctx, at.requestForNode(m, self))
	if err != nil {
		return nil, err
	}

	// Ask the other nodes. One that fails is listed in the response, and does not fail the search.
	found := &pb.AuditResponse{}
	parts := []*nodeResults{{node: self, AuditResponse: own}}
	ask := func(ctx context.Context, name string, api rpc.ClusterServiceClient) (*pb.AuditResponse, error) {
		res, err := api.Audit(ctx, connect.NewRequest(at.requestForNode(m, name)))
		if err != nil {
			return nil, err
		}
		return res.Msg, nil
	}
	for _, other := range withAbsentVoters(f, callOtherMembers(ctx, f, ask)) {
		if other.err != nil {
			found.Silent = append(found.Silent, &pb.NodeStatus{Name: other.node, Error: failureReason(other.err)})
			continue
		}
		parts = append(parts, &nodeResults{node: other.node, AuditResponse: other.answer})
	}

	mergeResults(found, parts, at, int(m.GetMost()))
	return found, nil
}

// replaceClaimsWithFingerprints replaces m.Match or m.Who by fingerprints, the keyed hashes under which the audit log
// records claims.
func (f *Front) replaceClaimsWithFingerprints(ctx context.Context, m *pb.AuditRequest) error {
	given := m.GetFingerprints()
	if len(given)%fingerprintSize != 0 || len(given) > maxFingerprints*fingerprintSize {
		return refusal.Bad("fingerprints", "out_of_range", "bytes", "16 bytes each, at most 16384")
	}
	if m.GetMatch() == nil && m.GetWho() == nil {
		return nil
	}
	if m.GetMatch() != nil && m.GetWho() != nil || len(given) > 0 {
		return refusal.Bad("who", "conflict", "", "one of match, who and fingerprints")
	}

	// Only an admin's request gets no default issuer. A search without one is for all issuers, whoever asks.
	admin := &access.Caller{Role: pki.RoleAdmin}
	r, err := f.cfg.Writer.Resolve(ctx, admin, new(connectapi.Named(m.GetMatch(), m.GetWho())))
	if err != nil {
		return err
	}
	for _, match := range append(r.Also, r.Match) {
		for _, p := range f.node.Table().Fingerprints(match) {
			m.Fingerprints = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(m.Fingerprints, p.Hi), p.Lo)
		}
	}
	if len(m.GetFingerprints()) > maxFingerprints*fingerprintSize {
		return refusal.Bad("who.issuer", "missing", "", "an issuer, because there are too many to look for")
	}

	m.Match, m.Who = nil, nil
	return nil
}

// searchLocalAudit searches this node's audit log.
func (f *Front) searchLocalAudit(ctx context.Context, m *pb.AuditRequest) (*pb.AuditResponse, error) {
	answer := &pb.AuditResponse{}
	if f.cfg.Audit == nil || m.GetBefore() == cursorEnd {
		return answer, nil
	}

	q := audit.Query{Who: m.GetCaller(), Outcomes: m.GetOutcomes(), Most: int(m.GetMost())}
	var err error
	if q.Before, err = audit.ParseMark(m.GetBefore()); err != nil {
		return nil, errMalformedCursor
	}
	for _, t := range []struct {
		field string
		given *timestamppb.Timestamp
		to    *time.Time
	}{{"from", m.GetFrom(), &q.From}, {"until", m.GetUntil(), &q.Until}} {
		if t.given != nil {
			*t.to = t.given.AsTime()
			if t.given.CheckValid() != nil {
				return nil, refusal.Bad(t.field, "out_of_range", "time", "a time between the years 1 and 9999")
			}
		}
	}
	for p := range slices.Chunk(m.GetFingerprints(), fingerprintSize) {
		q.Matches = append(q.Matches, [fingerprintSize]byte(p))
	}

	found, err := f.cfg.Audit.Search(ctx, q)
	if err != nil {
		return nil, err
	}

	self := f.node.Status().Name
	for _, e := range found.Entries {
		line := &pb.AuditLine{Node: self, Line: e.Line, Time: timestamppb.New(e.Time), Place: e.At.String()}
		answer.Lines = append(answer.Lines, line)
	}
	if !found.Next.IsZero() {
		answer.Next = found.Next.String()
	}
	if !found.Back.IsZero() {
		answer.Back = timestamppb.New(found.Back)
	}
	return answer, nil
}

// cursorEnd is the cursor position of a node that has no older lines.
const cursorEnd = "end"

var errMalformedCursor = refusal.Bad("before", "malformed", "string", "the next of another answer")

// auditCursor is the pagination state of a search across all nodes.
type auditCursor struct {
	Until time.Time // time of the last line returned; a node that is not in Nodes resumes at this time
	// Nodes maps a node's name to the position in its log (an audit.Mark) at which to resume, or to cursorEnd.
	Nodes map[string]string
}

func parseCursor(text string) (p auditCursor, err error) {
	if text == "" {
		return p, nil
	}
	b, err := base64.RawURLEncoding.DecodeString(text)
	if len(text) > maxCursorBytes || err != nil || json.Unmarshal(b, &p) != nil {
		return p, errMalformedCursor
	}
	return p, nil
}

func (p auditCursor) String() string {
	b, _ := json.Marshal(p) // times from the audit log and strings always encode
	return base64.RawURLEncoding.EncodeToString(b)
}

// requestForNode returns a copy of m that searches only the named node's log, resuming at the cursor.
func (p auditCursor) requestForNode(m *pb.AuditRequest, node string) *pb.AuditRequest {
	one := proto.CloneOf(m)
	one.Local = true
	one.Before = p.Nodes[node]

	// If the cursor has no position in this node's log, resume at the time of the last line returned. The request's
	// Until is exclusive, so add a microsecond to include other lines with that same time.
	next := p.Until.Add(time.Microsecond)
	if one.GetBefore() == "" && !p.Until.IsZero() && (m.GetUntil() == nil || next.Before(m.GetUntil().AsTime())) {
		one.Until = timestamppb.New(next)
	}
	return one
}

// nodeResults holds one node's search results during the merge.
type nodeResults struct {
	node string
	*pb.AuditResponse
	mergedLines int // number of lines that were merged into the response
}

// nextLineTime returns the time of the node's next unmerged line, or the zero time if its log has no more. If all lines
// are merged but the node has not searched its whole log, incomplete is true and t is how far back it has searched. The
// merge must stop at t, because this node's older lines are still unknown.
func (p *nodeResults) nextLineTime() (t time.Time, incomplete bool) {
	if p.mergedLines < len(p.GetLines()) {
		return p.GetLines()[p.mergedLines].GetTime().AsTime(), false
	}
	if p.GetNext() == "" {
		return time.Time{}, false
	}
	return p.GetBack().AsTime(), true
}

// mergeResults merges up to maxLines of the newest lines of all parts into found, and sets the next cursor. The lines
// of one node keep their order.
func mergeResults(found *pb.AuditResponse, parts []*nodeResults, from auditCursor, maxLines int) {
	next := auditCursor{Until: from.Until, Nodes: map[string]string{}}
	for len(found.GetLines()) < maxLines {
		// Pick the node whose next line is the newest.
		var newest *nodeResults
		var when time.Time
		stop := false
		for _, p := range parts {
			if t, incomplete := p.nextLineTime(); !t.IsZero() && (newest == nil || t.After(when)) {
				newest, when, stop = p, t, incomplete
			}
		}
		if newest == nil {
			break
		}

		found.Back = timestamppb.New(when)
		if stop {
			break
		}
		found.Lines = append(found.Lines, newest.GetLines()[newest.mergedLines])
		newest.mergedLines++
		next.Until = when
	}

	// Build the next cursor. Each node resumes after its last merged line. A node whose lines are all still unmerged
	// keeps its previous position.
	more := false
	for _, p := range parts {
		switch {
		case p.mergedLines == len(p.GetLines()) && p.GetNext() == "":
			next.Nodes[p.node] = cursorEnd
			continue
		case p.mergedLines == len(p.GetLines()):
			next.Nodes[p.node] = p.GetNext()
		case p.mergedLines > 0:
			next.Nodes[p.node] = p.GetLines()[p.mergedLines-1].GetPlace()
		case from.Nodes[p.node] != "":
			next.Nodes[p.node] = from.Nodes[p.node]
		}
		more = true
	}
	if more {
		found.Next = next.String()
	}
}
