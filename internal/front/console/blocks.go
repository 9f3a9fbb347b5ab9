package console

import (
	"html/template"
	"net/url"
	"path"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/shared/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

const blocksPath = "/blocks"

// blockFilters are the filters of the Blocks page.
var blockFilters = []struct {
	Key, Text string
	kind      revokdv1.RuleKind
}{
	{"", "All", revokdv1.RuleKind_RULE_KIND_UNSPECIFIED},
	{"block", "Blocks", revokdv1.RuleKind_RULE_KIND_BLOCK},
	{"key", "Signing keys", revokdv1.RuleKind_RULE_KIND_DENY},
	{"below", "Minimum versions", revokdv1.RuleKind_RULE_KIND_BELOW},
}

// blocksPage is the data of the Blocks page.
type blocksPage struct {
	formError
	Kinds      any
	Kind       string
	Entries    []blockRow
	Silent     []*revokdv1.NodeStatus // the nodes that did not answer
	Stale      bool
	Unsearched bool
	Admin      bool
	Unnamed    bool   // at least one rule is listed without its claim values, because they were not recorded
	Older      string // URL of the next page
}

// blockRow is a row of the Blocks page.
type blockRow struct {
	What, Reason    string
	Whom            template.HTML
	Named           bool // Whom includes the ids that the rule matches
	Uncertain       bool
	Author, Comment string
	Since, Until    time.Time
	Button          *undoButton
	Instead         string // shown in place of Button: who can undo the rule
}

// serveBlocks serves the Blocks page. It lists the rules that, unlike a logout, also reject newly issued tokens:
// blocks, revoked signing keys, and minimum values of a version claim.
func (v *request) serveBlocks() error { return v.showBlocks(nil) }

// showBlocks shows the Blocks page. problem, if not nil, is the error from an attempt to undo one of its rules.
func (v *request) showBlocks(problem error) error {
	query := v.r.URL.Query()
	p := blocksPage{formError: v.reportFormError(problem), Kinds: blockFilters, Admin: v.caller.Admin}
	m := &revokdv1.BlocksRequest{Before: query.Get("before")}
	for _, k := range blockFilters {
		if k.Key == query.Get("kind") {
			p.Kind = k.Key
			m.Kind = k.kind
		}
	}

	// The API may return a page with no rule that this person may see. Read on until there is one, or time runs out.
	began := v.cfg.Now()
	for {
		res, err := v.clusterAPI().Blocks(v.r.Context(), connect.NewRequest(m))
		if err != nil {
			return err
		}
		for _, e := range res.Msg.GetEntries() {
			p.Entries = append(p.Entries, v.blockRowOf(e))
			p.Unnamed = p.Unnamed || e.GetMatch() == nil
		}
		p.Silent = res.Msg.GetSilent()
		p.Stale = res.Msg.GetStale()
		m.Before = res.Msg.GetNext()
		p.Unsearched = p.Unsearched || res.Msg.GetUnsearched()
		if len(p.Entries) > 0 || m.GetBefore() == "" || v.cfg.Now().Sub(began) >= maxSearchTime {
			break
		}
	}

	if m.GetBefore() != "" {
		p.Older = Path + blocksPath + "?" + url.Values{"kind": {p.Kind}, "before": {m.GetBefore()}}.Encode()
	}
	return v.show("blocks", p)
}

func (v *request) blockRowOf(m *revokdv1.BlockEntry) blockRow {
	r := m.GetRule()
	u := &undoTarget{
		Kind: r.GetKind(), Records: m.GetRecords(), Of: describeClaimNames(r.GetClaims()), Compared: r.GetCompared(),
		Below: r.GetBelow(),
	}
	e := blockRow{
		What: "Blocked", Whom: escapeHTML(u.Of), Uncertain: m.GetUncertain(), Author: callerName(m.GetAuthor()),
		Comment: withoutToken(m.GetComment()), Until: r.GetExpiresAt().AsTime(),
	}
	switch r.GetKind() {
	case revokdv1.RuleKind_RULE_KIND_DENY:
		e.What = "Revoked"
	case revokdv1.RuleKind_RULE_KIND_BELOW:
		e.What = "Minimum " + strconv.FormatInt(r.GetBelow(), 10) + " for the claim " + r.GetCompared()
	}
	if r.GetSince() != nil {
		e.Since = r.GetSince().AsTime()
	}
	if r.GetReason() != revokdv1.Reason_REASON_UNSPECIFIED {
		e.Reason = reasonText(r.GetReason())
	}

	s := subject{Kind: kindEntry}
	if match, err := wire.Match(m.GetMatch()); err == nil {
		s = v.subjectOf(match)
		u.Match = &match
		e.Whom = s.Whom()
		e.Named = true
	}
	s.Listed = true
	e.Button, e.Instead = v.undoButtonFor(s, u)
	return e
}

// callerName puts a caller of the audit log into words; see access.Caller.String.
func callerName(who string) string {
	switch kind, name, _ := strings.Cut(who, ":"); kind {
	case "token":
		return path.Dir(name) // without the id of the token
	case "revokd":
		return path.Base(name) // without the cluster and the role
	case "network":
		return "an application at " + name
	case "issuer":
		return "the identity provider " + name
	case "local":
		return "the account " + name
	}
	return who
}
