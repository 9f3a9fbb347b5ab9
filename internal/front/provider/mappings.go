package provider

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/textfile"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

type rule = token.WebhookRule

// mappings has the ready ones. Each returns the rule for an event, or nil if the event ends nothing. With wide, the
// end of a session means its user.
var mappings = map[string]func(e document, wide bool) *rule{"clerk": clerk, "supabase": supabase}

// clerk never uses the id of a session or of a deleted user again. A ban can be lifted, so it has a time.
func clerk(e document, wide bool) *rule {
	when := "/timestamp"
	if e.text(when) == "" {
		when = "/data/updated_at"
	}
	switch e.text("/type") {
	case "session.ended", "session.removed", "session.revoked":
		if wide && e.text("/data/user_id") != "" {
			return &rule{User: "/data/user_id", Time: when}
		}
		return &rule{Session: "/data/id", Final: true}
	case "user.deleted":
		return &rule{User: "/data/id", Final: true}
	case "user.updated":
		if e.text("/data/banned") == "true" || e.text("/data/locked") == "true" {
			return &rule{User: "/data/id", Time: when}
		}
	}
	return nil
}

// supabase reads database webhooks. A logout deletes a row of auth.sessions. banned_until stays after a ban has ended.
// A deleted session does not say when it has ended, so it cannot mean its user.
func supabase(e document, _ bool) *rule {
	switch e.text("/type") + " " + e.text("/schema") + "." + e.text("/table") {
	case "DELETE auth.sessions":
		return &rule{Session: "/old_record/id", Final: true}
	case "DELETE auth.users":
		return &rule{User: "/old_record/id", Final: true}
	case "UPDATE auth.users":
		until, banned := e.time("/record/banned_until")
		if updated, _ := e.time("/record/updated_at"); banned && until > updated {
			return &rule{User: "/record/id", Time: "/record/updated_at"}
		}
	}
	return nil
}

// rulesFor returns the rules that apply to an event. Without a mapping, the event itself says what has ended.
func rulesFor(from *token.Issuer, e document) (rules []rule) {
	w := from.Webhook
	switch ready := mappings[w.Provider]; {
	case ready != nil:
		if r := ready(e, from.LogoutUser); r != nil {
			return []rule{*r}
		}
		return nil
	case len(w.Rules) == 0 && e.text("/session") != "" && (!from.LogoutUser || e.text("/user") == ""):
		return []rule{{Session: "/session", Time: "/time"}}
	case len(w.Rules) == 0:
		return []rule{{User: "/user", Time: "/time"}}
	}
	return slices.DeleteFunc(slices.Clone(w.Rules), func(r rule) bool {
		for pointer, want := range r.If {
			if !slices.Contains(choices(want), e.text(pointer)) {
				return true
			}
		}
		return false
	})
}

// choices returns the texts of a value, or of a list of values.
func choices(v any) (texts []string) {
	for _, one := range listOf(v) {
		texts = append(texts, document{one}.text(""))
	}
	return texts
}

func listOf(v any) []any {
	if list, ok := v.([]any); ok {
		return list
	}
	return []any{v}
}

func validMapping(w *token.Webhook) error {
	switch {
	case w.Provider != "" && mappings[w.Provider] == nil:
		return errors.New(`provider: out of range: "clerk" or "supabase". Other providers need rules`)
	case w.Provider != "" && len(w.Rules) > 0:
		return errors.New("conflict: either provider or rules")
	}
	for n, r := range w.Rules {
		if err := validRule(r); err != nil {
			return fmt.Errorf("rule %d: %w", n+1, err)
		}
	}
	return nil
}

func validRule(r rule) error {
	pointers := []string{r.User + r.Session, cmp.Or(r.Time, "/")}
	for pointer, want := range r.If {
		if texts := choices(want); len(texts) == 0 || slices.Contains(texts, "") {
			return errors.New("if: malformed: want a text, a number, true or false, or a list of them")
		}
		pointers = append(pointers, pointer)
	}
	switch {
	case (r.User == "") == (r.Session == ""):
		return errors.New("conflict: want either user or session")
	case (r.Time != "") == r.Final:
		return errors.New(`conflict: want either time, or "final": true for a user or session that never comes back. ` +
			"Otherwise a late event would end later logins")
	case slices.ContainsFunc(pointers, func(p string) bool { return !strings.HasPrefix(p, "/") }):
		return errors.New("malformed: want places in the event, such as /data/id")
	}
	return nil
}

// webhook returns what a genuine message asks for. It has one event, or a list of them.
func webhook(from *token.Issuer, body []byte, p *revocation.Policy, sent, now int64) (l service.Logout, err error) {
	var all any
	body = []byte(textfile.TrimMark(string(body)))
	d := json.NewDecoder(bytes.NewReader(body))
	if d.UseNumber(); !json.Valid(body) || d.Decode(&all) != nil {
		return l, refusal.Bad("body", "malformed", "", "JSON")
	}
	for _, e := range listOf(all) {
		if _, ok := e.(map[string]any); !ok {
			return l, refusal.Bad("body", "malformed", "", "an object, or a list of objects")
		}
		for _, r := range rulesFor(from, document{e}) {
			one, err := endByRule(r, document{e}, from.Name, p, sent, now)
			if err != nil {
				return l, err
			}
			l.Add(one)
		}
		l.Ends = append(l.Ends, len(l.Orders))
	}
	return l, nil
}

func endByRule(r rule, e document, issuer string, p *revocation.Policy, sent, now int64) (service.Logout, error) {
	id := e.text(r.User + r.Session)
	when, dated := e.time(r.Time)
	switch {
	case id == "":
		return service.Logout{}, refusal.Bad(r.User+r.Session, "missing", "", "a text or a number")
	case r.Final && r.Session != "":
		return denySession(p, revocation.String(id), issuer)
	case r.Final: // no later login can suffer, so the cutoff allows for a clock that is a little ahead
		when = max(sent, now) + revocation.MaxAhead.Milliseconds()
	case !dated || when > now+maxAge.Milliseconds():
		const limit = "the time of the event, at most 5 min ahead: seconds, milliseconds, or RFC 3339"
		return service.Logout{}, refusal.Bad(r.Time, "out_of_range", "", limit)
	case r.Session != "":
		return endSession(p, revocation.String(id), when, now, issuer)
	}
	matches, err := userMatches(p, issuer, id)
	return endUntil(service.ScopeUser, when, now, matches...), err
}

// document is decoded JSON.
type document struct{ value any }

var unescape = strings.NewReplacer("~1", "/", "~0", "~")

// text returns the text, number or truth value at a JSON pointer (RFC 6901). It returns "" for anything else.
func (d document) text(pointer string) string {
	v := d.value
	for _, name := range strings.Split(pointer, "/")[1:] {
		members, _ := v.(map[string]any)
		list, _ := v.([]any)
		if n, err := strconv.Atoi(name); err == nil && n >= 0 && n < len(list) {
			v = list[n]
		} else {
			v = members[unescape.Replace(name)]
		}
	}
	switch v := v.(type) {
	case string, json.Number, bool:
		return fmt.Sprint(v)
	case float64: // of the settings
		return strconv.FormatFloat(v, 'f', -1, 64)
	}
	return ""
}

// time returns the time at a pointer in Unix milliseconds.
func (d document) time(pointer string) (ms int64, ok bool) {
	text := d.text(pointer)
	if t, err := textfile.Time(text); err == nil {
		return t.UnixMilli(), true
	}
	return eventTime([]byte(text))
}
