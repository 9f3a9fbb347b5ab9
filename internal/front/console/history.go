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

// historyFilter is a search in the audit log. It is encrypted in the page's URL, because it may contain a user id.
type historyFilter struct {
	From, Until             string        // local times, as a datetime-local input sends them
	FromOffset, UntilOffset time.Duration // the UTC offsets of From and Until
	Caller                  string
	Outcome                 string // the Key of one of outcomeOptions
	Kind, Name              string // the kind of id (user, session, client or tenant), and the id
	Before                  string // the paging cursor; see [revokdv1.AuditRequest]
}

// outcomeOptions are the choices of the search form, each with the outcomes in the audit log that it selects.
var outcomeOptions = []struct {
	Key, Text string
	Means     []string
}{
	{"", "any", nil},
	{"done", "done", []string{"revoked", "covered", "already_expired", "unblocked", "withdrawn", "confirmed", "done"}},
	{"refused", "refused", []string{"refused"}},
	{"failed", "failed or not confirmed", []string{"failed", "unconfirmed"}},
}

// idKindOptions lists the kinds of ids that can be searched for.
var idKindOptions = []struct{ Key, Text string }{
	{kindUser, "a user"}, {kindSession, "a session"}, {kindClient, "a client"}, {kindTenant, "a tenant"},
}

// historyPage is the data of the History page.
type historyPage struct {
	formError
	historyFilter
	Outcomes any
	Whose    any                    // always idKindOptions, for the search form
	Searched bool                   // the filter is not empty
	Deeds    []historyRow           // the rows to show
	Silent   []*revokdv1.NodeStatus // the nodes that did not answer
	Older    string                 // URL of the next page
	// Back is the time that the search had reached if it stopped before filling the page, and otherwise zero.
	Back time.Time
}

const historyPath = "/history"

// maxSearchTime is how long a page keeps searching for its first result. One API call scans only a limited part of the
// audit log.
const maxSearchTime = 4 * time.Second

// serveHistory shows the newest changes, or those that a filter selects.
func (v *request) serveHistory() error {
	p := historyPage{Outcomes: outcomeOptions, Whose: idKindOptions}
	if sealed := v.r.URL.Query().Get("q"); sealed != "" && !v.decrypt("history", sealed, &p.historyFilter) {
		return userError("This address is incomplete, or of another cluster. Search again.")
	}
	first := p.historyFilter
	first.Before = ""
	p.Searched = first != (historyFilter{})
	query, err := p.auditRequest()
	if err != nil {
		return err
	}

	// Read on until there is a row to show, the log ends, or time runs out.
	var res *connect.Response[revokdv1.AuditResponse]
	began := v.cfg.Now()
	for {
		if res, err = v.clusterAPI().Audit(v.r.Context(), connect.NewRequest(query)); err != nil {
			if !p.Searched {
				return err
			}
			p.formError = v.reportFormError(err)
			return v.show("history", p)
		}
		if silent := res.Msg.GetSilent(); silent != nil {
			p.Silent = silent
		}
		for _, l := range res.Msg.GetLines() {
			switch d := v.historyRowOf(l); {
			// Leave out dry runs. They changed nothing, but are logged with the outcome that the action would have had.
			case p.Outcome == "done" && d.Asked:
			case p.Outcome == "refused" && d.FirstStep:
			default:
				p.Deeds = append(p.Deeds, d)
			}
		}
		if len(p.Deeds) > 0 || res.Msg.GetNext() == "" || v.cfg.Now().Sub(began) >= maxSearchTime {
			break
		}
		query.Before = res.Msg.GetNext()
	}

	if next := res.Msg.GetNext(); next != "" {
		older := p.historyFilter
		older.Before = next
		p.Older = v.historyURL(older)
		if len(p.Deeds) == 0 || len(res.Msg.GetLines()) < int(query.GetMost()) {
			p.Back = res.Msg.GetBack().AsTime()
		}
	}
	return v.show("history", p)
}

// serveHistorySearch redirects to the History page with the form's filter in the URL.
func (v *request) serveHistorySearch() error {
	f, err := v.parseHistoryFilter()
	if err != nil {
		p := historyPage{
			formError: v.reportFormError(err), Outcomes: outcomeOptions, Whose: idKindOptions, Searched: true,
		}
		p.historyFilter = historyFilter{
			From: v.redactedField("from"), Until: v.redactedField("until"), Caller: v.redactedField("caller"),
			Outcome: v.redactedField("outcome"), Kind: v.redactedField("kind"), Name: v.redactedField("name"),
		}
		return v.show("history", p)
	}

	// The fragment scrolls past the search form, which would fill a phone's screen.
	http.Redirect(v.w, v.r, v.historyURL(f)+"#found", http.StatusSeeOther)
	return nil
}

// parseHistoryFilter parses and validates the submitted search form.
func (v *request) parseHistoryFilter() (f historyFilter, err error) {
	text := func(name string) string { return strings.TrimSpace(v.form.Get(name)) }
	f = historyFilter{From: text("from"), Until: text("until"), Outcome: text("outcome")}
	f.FromOffset, f.UntilOffset = v.utcOffset("from"), v.utcOffset("until")
	if _, err = f.auditRequest(); err != nil {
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

func (v *request) historyURL(f historyFilter) string {
	if f == (historyFilter{}) {
		return Path + historyPath
	}
	return Path + historyPath + "?q=" + url.QueryEscape(v.encrypt("history", f))
}

const rowsOnPage = 50

// auditRequest returns the API request for the filter.
func (f *historyFilter) auditRequest() (*revokdv1.AuditRequest, error) {
	m := &revokdv1.AuditRequest{Caller: f.Caller, Before: f.Before, Most: rowsOnPage}
	for _, t := range []struct {
		field, label, text string
		offset             time.Duration
		to                 **timestamppb.Timestamp
	}{{"from", "From", f.From, f.FromOffset, &m.From}, {"until", "Until", f.Until, f.UntilOffset, &m.Until}} {
		if t.text == "" {
			continue
		}
		at, err := parseLocalTime(t.text)
		if err != nil {
			return nil, fieldError{t.field, t.label + ": a time looks like 2026-12-31 23:59."}
		}
		*t.to = timestamppb.New(at.Add(-t.offset))
	}
	if m.From != nil && m.Until != nil && !m.GetFrom().AsTime().Before(m.GetUntil().AsTime()) {
		return nil, fieldError{"until", "Until: this time must be later than the one under From."}
	}

	for _, o := range outcomeOptions {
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
		case kindTenant:
			m.Who.Tenant = f.Name
		default:
			m.Who.User = f.Name
		}
	}
	return m, nil
}

// utcOffset returns the UTC offset of the time in a form field. script.js sends it; without JavaScript, times are in
// UTC.
func (v *request) utcOffset(field string) time.Duration {
	minutes, _ := strconv.ParseInt(v.form.Get(field+"-offset"), 10, 16)
	return time.Duration(minutes) * time.Minute
}

// parseLocalTime parses the value of a datetime-local input. Browsers that lack this input type send free text.
func parseLocalTime(text string) (t time.Time, err error) {
	text = strings.Replace(strings.TrimSuffix(strings.TrimSuffix(text, "Z"), " UTC"), "T", " ", 1)
	for _, form := range []string{"2006-01-02 15:04", "2006-01-02 15:04:05", time.DateOnly} {
		t, err = time.Parse(form, text)
		if err == nil {
			return t, nil
		}
	}
	return t, err
}
