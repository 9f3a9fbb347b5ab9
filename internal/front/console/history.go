package console

import (
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// filter is what somebody looks for in the history. It is sealed in the address of the page, because it may have the
// name of a user.
type filter struct {
	From, Until string // as the browser writes local times; they mean UTC
	Caller      string
	Outcome     string // a key of outcomes
	Kind, Name  string // user, session or client, and whose
	Before      string // see [revokdv1.AuditRequest]
}

// outcomes groups those of the audit.
var outcomes = []struct {
	Key, Text string
	Means     []string
}{
	{"", "any", nil},
	{"done", "done", []string{"revoked", "covered", "already_expired", "unblocked", "confirmed", "done"}},
	{"refused", "refused", []string{"refused"}},
	{"failed", "failed or not confirmed", []string{"failed", "unconfirmed"}},
}

// whose has what a search can be about.
var whose = []struct{ Key, Text string }{{"user", "a user"}, {"session", "a session"}, {"client", "a client"}}

// historyPage is the data of the page History.
type historyPage struct {
	refusal
	filter
	Outcomes any
	Whose    any
	Searched bool // the filter is not empty
	Deeds    []deed
	Silent   []*revokdv1.NodeStatus
	Older    string    // address of the next page
	Back     time.Time // if the search has not come to its end, how far it came; zero: it found a whole page
}

const historyPath = "/history"

// searchFor is how long somebody waits for the first line. One call of the API reads a limited part of the audit.
const searchFor = 4 * time.Second

// history shows the newest changes, or those that a filter selects.
func (v *visit) history() error {
	p := historyPage{Outcomes: outcomes, Whose: whose}
	if sealed := v.r.URL.Query().Get("q"); sealed != "" && !v.opened("history", sealed, &p.filter) {
		return say("This address is incomplete, or of another cluster. Search again.")
	}
	first := p.filter
	first.Before = ""
	p.Searched = first != (filter{})
	query, err := p.request()
	if err != nil {
		return err
	}
	var res *connect.Response[revokdv1.AuditResponse]
	for began := v.cfg.Now(); ; query.Before = res.Msg.GetNext() {
		if res, err = v.cluster().Audit(v.r.Context(), connect.NewRequest(query)); err != nil {
			if !p.Searched {
				return err
			}
			p.refusal = v.refuse(err)
			return v.show("history", p)
		}
		for _, l := range res.Msg.GetLines() {
			if d := newDeed(l); !d.Asked || p.Outcome != "done" { // a rehearsal has the outcome that the act would have
				p.Deeds = append(p.Deeds, d)
			}
		}
		if len(p.Deeds) > 0 || res.Msg.GetNext() == "" || v.cfg.Now().Sub(began) >= searchFor {
			break
		}
	}
	p.Silent = res.Msg.GetSilent()
	if next := res.Msg.GetNext(); next != "" {
		older := p.filter
		older.Before = next
		p.Older = v.addressOf(older)
		if len(p.Deeds) == 0 || len(res.Msg.GetLines()) < int(query.GetMost()) {
			p.Back = res.Msg.GetBack().AsTime()
		}
	}
	return v.show("history", p)
}

// search sends the browser to the page with the filter of a form.
func (v *visit) search() error {
	f, err := v.filter()
	if err != nil {
		p := historyPage{refusal: v.refuse(err), Outcomes: outcomes, Whose: whose, Searched: true}
		p.filter = filter{From: v.typed("from"), Until: v.typed("until"), Caller: v.typed("caller"), Outcome: v.typed("outcome"), Kind: v.typed("kind"), Name: v.typed("name")}
		return v.show("history", p)
	}
	http.Redirect(v.w, v.r, v.addressOf(f)+"#found", http.StatusSeeOther) // on a phone the form fills the screen
	return nil
}

// filter returns what a form asks for.
func (v *visit) filter() (f filter, err error) {
	text := func(name string) string { return strings.TrimSpace(v.form.Get(name)) }
	f = filter{From: text("from"), Until: text("until"), Outcome: text("outcome")}
	if _, err = f.request(); err != nil {
		return f, err
	}
	if text("caller") != "" { // a token must not come into an address
		if f.Caller, err = cleanID("caller", "caller", text("caller")); err != nil {
			return f, err
		}
	}
	if text("name") != "" {
		f.Kind = text("kind")
		if f.Name, err = cleanID("name", f.Kind, text("name")); err != nil {
			return f, err
		}
	}
	return f, nil
}

func (v *visit) addressOf(f filter) string {
	if f == (filter{}) {
		return Path + historyPath
	}
	return Path + historyPath + "?q=" + url.QueryEscape(v.sealed("history", f))
}

// deedsOnPage is the number of lines on a page.
const deedsOnPage = 50

// request returns the question to the API.
func (f *filter) request() (*revokdv1.AuditRequest, error) {
	m := &revokdv1.AuditRequest{Caller: f.Caller, Before: f.Before, Most: deedsOnPage}
	for _, t := range []struct {
		field, label, text string
		to                 **timestamppb.Timestamp
	}{{"from", "From", f.From, &m.From}, {"until", "Until", f.Until, &m.Until}} {
		if t.text == "" {
			continue
		}
		at, err := parseLocal(t.text)
		if err != nil {
			return nil, wrong{t.field, t.label + ": a time looks like 2026-12-31 23:59, and is in UTC."}
		}
		*t.to = timestamppb.New(at)
	}
	if m.From != nil && m.Until != nil && !m.GetFrom().AsTime().Before(m.GetUntil().AsTime()) {
		return nil, wrong{"until", "Until: this time must be later than the one under From."}
	}
	for _, o := range outcomes {
		if o.Key == f.Outcome {
			m.Outcomes = o.Means
		}
	}
	if f.Name != "" {
		m.Who = &revokdv1.Who{}
		switch f.Kind {
		case "session":
			m.Who.Session = f.Name
		case "client":
			m.Who.Client = f.Name
		default:
			m.Who.User = f.Name
		}
	}
	return m, nil
}

// parseLocal reads a time from a field of a form. Browsers without such fields send what was typed.
func parseLocal(text string) (t time.Time, err error) {
	text = strings.Replace(strings.TrimSuffix(strings.TrimSuffix(text, "Z"), " UTC"), "T", " ", 1)
	for _, form := range []string{"2006-01-02 15:04", "2006-01-02 15:04:05", time.DateOnly} {
		if t, err = time.Parse(form, text); err == nil {
			return t, nil
		}
	}
	return t, err
}

// deed is a line of the audit in words.
type deed struct {
	At               time.Time
	Node, Who, From  string
	What, Comment    string
	Reason, Error    string
	Outcome, Class   string
	Request, Expires string
	Asked            bool // it was a rehearsal
}

// auditLine has the members of a line that people read: see docs/operations/audit.md.
type auditLine struct {
	Event, Method, Request, Who, From, Target, Rule, Change, Name, Reason, Comment, Outcome, Error string
	Claims                                                                                         []string
	Expires                                                                                        time.Time
	Count                                                                                          int64
}

func newDeed(m *revokdv1.AuditLine) deed {
	d := deed{At: m.GetTime().AsTime(), Node: m.GetNode()}
	var l auditLine
	if json.Unmarshal([]byte(m.GetLine()), &l) != nil {
		d.What, d.Outcome, d.Class = "This line cannot be read: revokd audit verify says why", "unknown", "doubt"
		return d
	}
	d.Who, d.From, d.Comment, d.Reason, d.Error, d.Request = l.Who, l.From, l.Comment, l.Reason, l.Error, l.Request
	d.What = l.what()
	if d.Asked = l.Event == "rehearsal"; d.Asked {
		d.What = "Asked what this would do: " + d.What
	}
	if !l.Expires.IsZero() && l.Rule == "block" {
		d.Expires = clockWords(l.Expires)
	}
	d.Outcome, d.Class = strings.ReplaceAll(l.Outcome, "_", " "), "good"
	switch l.Outcome {
	case "covered":
		d.Outcome = "was so already"
	case "already_expired", "expired":
		d.Outcome = "nothing to do: the tokens had expired"
	case "unconfirmed":
		d.Outcome, d.Class = "done, but not confirmed by enough nodes", "doubt"
	case "refused", "failed", "":
		d.Class = "bad"
		if l.Error == "confirm" {
			d.Error = "a second confirmation was asked for"
		}
	default:
		if d.Asked {
			d.Outcome, d.Class = "nothing was changed", ""
		}
	}
	return d
}

// what says what somebody wanted.
func (l *auditLine) what() string {
	whom := l.whom()
	switch {
	case l.Event == "lost":
		return grouped(l.Count) + " lines could not be written"
	case l.Event == "receipt":
		return "Confirmed " + grouped(l.Count) + " revocations of a list"
	case l.Event == "unchanged":
		return grouped(l.Count) + " requests to " + l.Method + " that changed nothing"
	case l.Event == "access" && l.Count > 0:
		return grouped(l.Count) + " more attempts without a credential in force"
	case l.Event == "access":
		return "Tried to call " + l.Method
	case l.Event == "cluster":
		return strings.TrimSpace("Changed the cluster: " + l.Method + " " + strings.ReplaceAll(l.Change, "_", " ") + " " + l.Name)
	case l.Rule == "block":
		return "Blocked " + whom
	case l.Rule == "unblock":
		return "Lifted the block of " + whom
	case l.Target == "session":
		return "Ended the session of a token"
	case l.Target == "subject":
		return "Logged the user of a token out everywhere"
	case l.Target == "token":
		return "Revoked a token"
	case l.Rule == "issued_before":
		return "Logged out " + whom
	}
	return "Revoked " + whom
}

// whom says whose tokens a revocation names. The audit has only the names of claims.
func (l *auditLine) whom() string {
	names := slices.DeleteFunc(slices.Clone(l.Claims), func(name string) bool { return name == "iss" })
	switch {
	case len(names) > 0:
		if known := map[string]string{"sub": "a user", "sid": "a session", "client_id": "a client", "tenant_id": "a tenant", "jti": "a token"}[names[0]]; known != "" && len(names) == 1 {
			return known
		}
		return "tokens by " + list(names)
	case len(l.Claims) > 0:
		return "all tokens of an issuer"
	case l.Rule == "": // it was refused before it was understood
		return "tokens"
	}
	return "all tokens"
}

func clockWords(t time.Time) string { return t.UTC().Format("2 Jan 2006, 15:04 UTC") }
