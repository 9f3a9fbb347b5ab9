package console

import (
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// filter is a search in the audit log. It is encrypted in the page's URL, because it may contain a user id.
type filter struct {
	From, Until             string        // local times, as a datetime-local input sends them
	FromOffset, UntilOffset time.Duration // the UTC offsets of From and Until
	Caller                  string
	Outcome                 string // a key of outcomes
	Kind, Name              string // the kind of id (user, session, client or tenant), and the id
	Before                  string // the paging cursor; see [revokdv1.AuditRequest]
}

// outcomes are the choices of the search form, each with the outcomes in the audit log that it selects.
var outcomes = []struct {
	Key, Text string
	Means     []string
}{
	{"", "any", nil},
	{"done", "done", []string{"revoked", "covered", "already_expired", "unblocked", "withdrawn", "confirmed", "done"}},
	{"refused", "refused", []string{"refused"}},
	{"failed", "failed or not confirmed", []string{"failed", "unconfirmed"}},
}

// whose lists the kinds of ids that can be searched for.
var whose = []struct{ Key, Text string }{
	{aUser, "a user"}, {aSession, "a session"}, {aClient, "a client"}, {aTenant, "a tenant"},
}

// historyPage is the data of the History page.
type historyPage struct {
	refusal
	filter
	Outcomes any
	Whose    any
	Searched bool // the filter is not empty
	Deeds    []historyRow
	Silent   []*revokdv1.NodeStatus
	Older    string    // URL of the next page
	Back     time.Time // how far back an unfinished search has read; zero if it has filled the page
}

const historyPath = "/history"

// searchFor is how long a page keeps searching for its first result. One API call scans only a limited part of the
// audit log.
const searchFor = 4 * time.Second

// history shows the newest changes, or those that a filter selects.
func (v *request) history() error {
	p := historyPage{Outcomes: outcomes, Whose: whose}
	if sealed := v.r.URL.Query().Get("q"); sealed != "" && !v.opened("history", sealed, &p.filter) {
		return userError("This address is incomplete, or of another cluster. Search again.")
	}
	first := p.filter
	first.Before = ""
	p.Searched = first != (filter{})
	query, err := p.request()
	if err != nil {
		return err
	}

	// Read on until there is a row to show, the log ends, or time runs out.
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
			switch d := v.historyRowOf(l); {
			case p.Outcome == "done" && d.Asked: // a dry run is logged with the outcome that the action would have had
			case p.Outcome == "refused" && d.FirstStep:
			default:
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

// search redirects to the History page with the form's filter in the URL.
func (v *request) search() error {
	f, err := v.filter()
	if err != nil {
		p := historyPage{refusal: v.refuse(err), Outcomes: outcomes, Whose: whose, Searched: true}
		p.filter = filter{From: v.typed("from"), Until: v.typed("until"), Caller: v.typed("caller"), Outcome: v.typed("outcome"), Kind: v.typed("kind"), Name: v.typed("name")}
		return v.show("history", p)
	}

	// The fragment scrolls past the search form, which would fill a phone's screen.
	http.Redirect(v.w, v.r, v.addressOf(f)+"#found", http.StatusSeeOther)
	return nil
}

// filter parses and validates the submitted search form.
func (v *request) filter() (f filter, err error) {
	text := func(name string) string { return strings.TrimSpace(v.form.Get(name)) }
	f = filter{From: text("from"), Until: text("until"), Outcome: text("outcome")}
	f.FromOffset, f.UntilOffset = v.offset("from"), v.offset("until")
	if _, err = f.request(); err != nil {
		return f, err
	}

	if text("caller") != "" { // cleanID keeps a pasted token out of the URL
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

func (v *request) addressOf(f filter) string {
	if f == (filter{}) {
		return Path + historyPath
	}
	return Path + historyPath + "?q=" + url.QueryEscape(v.sealed("history", f))
}

const rowsOnPage = 50

// request returns the API request for the filter.
func (f *filter) request() (*revokdv1.AuditRequest, error) {
	m := &revokdv1.AuditRequest{Caller: f.Caller, Before: f.Before, Most: rowsOnPage}
	for _, t := range []struct {
		field, label, text string
		offset             time.Duration
		to                 **timestamppb.Timestamp
	}{{"from", "From", f.From, f.FromOffset, &m.From}, {"until", "Until", f.Until, f.UntilOffset, &m.Until}} {
		if t.text == "" {
			continue
		}
		at, err := parseLocal(t.text)
		if err != nil {
			return nil, fieldError{t.field, t.label + ": a time looks like 2026-12-31 23:59."}
		}
		*t.to = timestamppb.New(at.Add(-t.offset))
	}
	if m.From != nil && m.Until != nil && !m.GetFrom().AsTime().Before(m.GetUntil().AsTime()) {
		return nil, fieldError{"until", "Until: this time must be later than the one under From."}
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
		case aTenant:
			m.Who.Tenant = f.Name
		default:
			m.Who.User = f.Name
		}
	}
	return m, nil
}

// offset returns the UTC offset of the time in a form field. script.js sends it; without JavaScript, times are in UTC.
func (v *request) offset(field string) time.Duration {
	minutes, _ := strconv.ParseInt(v.form.Get(field+"-offset"), 10, 16)
	return time.Duration(minutes) * time.Minute
}

// parseLocal parses the value of a datetime-local input. Browsers that lack this input type send free text.
func parseLocal(text string) (t time.Time, err error) {
	text = strings.Replace(strings.TrimSuffix(strings.TrimSuffix(text, "Z"), " UTC"), "T", " ", 1)
	for _, form := range []string{"2006-01-02 15:04", "2006-01-02 15:04:05", time.DateOnly} {
		t, err = time.Parse(form, text)
		if err == nil {
			return t, nil
		}
	}
	return t, err
}
