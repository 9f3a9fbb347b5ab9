package provider

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/textfile"
	"github.com/revokd/revokd/internal/token"
)

type rule = token.WebhookRule

// builtinMappings has the built-in webhook mappings by provider name. Each returns the rule for an event, or nil if the
// event revokes nothing. If logoutUser is true, the end of a session logs its user out everywhere.
var builtinMappings = map[string]func(e jsonDocument, logoutUser bool, now int64) *rule{
	"clerk":    clerkRule,
	"supabase": supabaseRule,
}

// clerkRule returns the rule for a webhook event of Clerk, or nil. Clerk never reuses the id of a session or of a
// deleted user, so their rules are Final: they revoke regardless of the event's time. A ban can be lifted, so it
// revokes only the tokens issued up to the event. So does the end of a session for the tokens of JWT templates, which
// name no session.
func clerkRule(e jsonDocument, logoutUser bool, _ int64) *rule {
	when := "/timestamp"
	if e.textAt(when) == "" {
		when = "/data/updated_at"
	}

	switch e.textAt("/type") {
	case "session.ended", "session.removed", "session.revoked":
		if logoutUser && e.textAt("/data/user_id") != "" {
			return &rule{User: "/data/user_id", Time: when}
		}
		return &rule{Session: "/data/id", Final: true, User: "/data/user_id", Time: when}
	case "user.deleted":
		return &rule{User: "/data/id", Final: true}
	case "user.updated":
		if e.textAt("/data/banned") == "true" || e.textAt("/data/locked") == "true" {
			return &rule{User: "/data/id", Time: when}
		}
	}
	return nil
}

// supabaseRule maps Supabase's database webhooks. A logout deletes a row of auth.sessions. The row does not say when
// the session ended, so the user's other tokens cannot be revoked up to that time, and logoutUser is ignored.
func supabaseRule(e jsonDocument, _ bool, now int64) *rule {
	switch e.textAt("/type") + " " + e.textAt("/schema") + "." + e.textAt("/table") {
	case "DELETE auth.sessions":
		return &rule{Session: "/old_record/id", Final: true}
	case "DELETE auth.users":
		return &rule{User: "/old_record/id", Final: true}
	case "UPDATE auth.users":
		return supabaseBanRule(e, now)
	}
	return nil
}

// These match PostgreSQL's timestamps outside the years 1 to 9999.
var (
	farPast   = regexp.MustCompile(`^-infinity$| BC$`)
	farFuture = regexp.MustCompile(`^infinity$|^[1-9]\d{4,}-`)
)

// supabaseBanRule returns the rule for a user who is banned now, or nil. It compares banned_until with now, because
// that column stays set after a ban. The rule revokes the tokens issued up to now and not up to updated_at, which a ban
// made in SQL may leave unchanged. No valid token is hit, because a banned user gets no new ones.
func supabaseBanRule(e jsonDocument, now int64) *rule {
	const field = "/record/banned_until"
	text := e.textAt(field)
	until, dated := e.timeAt(field)
	switch updated, _ := e.timeAt("/record/updated_at"); {
	case text == "", farPast.MatchString(text), dated && until <= now:
		return nil
	case !dated && !farFuture.MatchString(text):
		return &rule{User: "/record/id", Time: field} // logoutByRule reports the malformed time
	case updated > now && updated < now+revocation.MaxAheadReported.Milliseconds()-1000: // Supabase's clock is ahead
		return &rule{User: "/record/id", Time: "/record/updated_at"}
	}
	return &rule{User: "/record/id"}
}

// rulesFor returns the rules that apply to an event. If the issuer has neither a built-in mapping nor rules, the event
// must have a "time" field, and a "user" or "session" field.
func rulesFor(from *token.Issuer, e jsonDocument, now int64) (rules []rule) {
	w := from.Webhook
	switch ready := builtinMappings[w.Provider]; {
	case ready != nil:
		if r := ready(e, from.LogoutUser, now); r != nil {
			return []rule{*r}
		}
		return nil
	case len(w.Rules) == 0 && e.textAt("/session") != "" && (!from.LogoutUser || e.textAt("/user") == ""):
		return []rule{{Session: "/session", User: "/user", Time: "/time"}}
	case len(w.Rules) == 0:
		return []rule{{User: "/user", Time: "/time"}}
	}

	// Keep the configured rules whose conditions all hold.
	return slices.DeleteFunc(slices.Clone(w.Rules), func(r rule) bool {
		for pointer, want := range r.If {
			if !slices.Contains(scalarStrings(want), e.textAt(pointer)) {
				return true
			}
		}
		return false
	})
}

// scalarStrings returns a JSON scalar, or a list of scalars, as strings.
func scalarStrings(v any) (texts []string) {
	for _, one := range listOf(v) {
		texts = append(texts, jsonDocument{one}.textAt(""))
	}
	return texts
}

func listOf(v any) []any {
	if list, ok := v.([]any); ok {
		return list
	}
	return []any{v}
}

func validateMapping(w *token.Webhook) error {
	switch {
	case w.Provider != "" && builtinMappings[w.Provider] == nil:
		return errors.New(`provider: out of range: "clerk" or "supabase". Other providers need rules`)
	case w.Provider != "" && len(w.Rules) > 0:
		return errors.New("conflict: either provider or rules")
	}
	for n, r := range w.Rules {
		if err := validateRule(r); err != nil {
			return fmt.Errorf("rule %d: %w", n+1, err)
		}
	}
	return nil
}

func validateRule(r rule) error {
	pointers := []string{cmp.Or(r.User, "/"), cmp.Or(r.Session, "/"), cmp.Or(r.Time, "/")}
	for pointer, want := range r.If {
		if texts := scalarStrings(want); len(texts) == 0 || slices.Contains(texts, "") {
			return errors.New("if: malformed: want a string, a number, true or false, or a list of them")
		}
		pointers = append(pointers, pointer)
	}

	switch {
	case r.User+r.Session == "", r.User != "" && r.Session != "" && r.Final:
		return errors.New("conflict: want either user or session, or both with time")
	case (r.Time != "") == r.Final:
		return errors.New(`conflict: want either time, or "final": true for a user or session that never comes back. ` +
			"Otherwise a late event would revoke later logins")
	case slices.ContainsFunc(pointers, func(p string) bool { return !strings.HasPrefix(p, "/") }):
		return errors.New("malformed: want places in the event, such as /data/id")
	}
	return nil
}

// maxRetryWait is how far ahead an event may be dated for a retry to help. Senders give up after about that time.
const maxRetryWait = 24 * time.Hour

// unusableEvents is the error of a webhook whose other events are to be carried out. It says why each was left out.
type unusableEvents []error

func (u unusableEvents) Error() string { return errors.Join(u...).Error() }

// webhookLogout returns the revocations that an authenticated webhook asks for. The body is one event, a list of
// events, or one event on each line (JSON Lines). If only some events are unusable, the error is [unusableEvents]: a
// sender repeats a refused request unchanged, so the others would be lost with them.
func webhookLogout(
	from *token.Issuer, body []byte, p *revocation.Policy, sent, now int64,
) (l service.ProviderLogout, err error) {
	text := textfile.TrimMark(string(body))
	events, refused := decodeEvents(text)
	if refused != nil {
		events = decodeLines(text)
	}

	var unusable unusableEvents
	for _, e := range events {
		one, err := eventLogout(from, e, p, sent, now)
		l.Add(one)
		l.EventEndIndexes = append(l.EventEndIndexes, len(l.Requests))
		refused = cmp.Or(refused, err)
		if err != nil && !one.ClockAhead { // ClockAhead has the sender retry
			unusable = append(unusable, err)
		}
	}

	switch {
	case len(l.Requests) == 0: // nothing is lost by a refusal, and the retry works once a wrong rule is corrected
		return l, refused
	case unusable != nil:
		return l, unusable
	}
	return l, nil
}

// decodeEvents returns the JSON values in text, with each list replaced by its elements.
func decodeEvents(text string) (events []any, err error) {
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	for first := true; ; first = false {
		var value any
		if err := d.Decode(&value); err == io.EOF && !first {
			return events, nil
		} else if err != nil {
			return nil, refusal.Bad("body", "malformed", "", "JSON")
		}
		events = append(events, listOf(value)...)
	}
}

// decodeLines returns the events of JSON Lines, with nil for each broken line. The lines of a list and indented ones
// are no events, but parts of a larger value.
func decodeLines(text string) (events []any) {
	if strings.HasPrefix(strings.TrimSpace(text), "[") {
		return nil
	}
	for line := range strings.Lines(text) {
		if some, err := decodeEvents(line); err == nil && line[0] == '{' {
			events = append(events, some...)
		} else if strings.TrimSpace(line) != "" {
			events = append(events, nil)
		}
	}
	return events
}

// eventLogout returns the revocations of all rules that work for an event, and the error of the first that does not.
func eventLogout(
	from *token.Issuer, e any, p *revocation.Policy, sent, now int64,
) (l service.ProviderLogout, failed error) {
	if _, ok := e.(map[string]any); !ok {
		return l, refusal.Bad("body", "malformed", "", "an object, or a list of objects")
	}
	for _, r := range rulesFor(from, jsonDocument{e}, now) {
		one, err := logoutByRule(r, jsonDocument{e}, from.Name, p, sent, now)
		l.Add(one)
		failed = cmp.Or(failed, err)
	}
	return l, failed
}

// logoutByRule returns the revocations that a rule derives from an event. sent is when the webhook was sent. With an
// error there are none, and ClockAhead says that the event becomes usable once the node's clock has caught up.
func logoutByRule(
	r rule, e jsonDocument, issuer string, p *revocation.Policy, sent, now int64,
) (service.ProviderLogout, error) {
	field := cmp.Or(r.Session, r.User)
	id := e.textAt(field)
	when, dated := e.timeAt(r.Time)
	user, userErr := userMatches(p, issuer, e.textAt(r.User)) // a session ends even without a usable user
	switch {
	case id == "":
		return service.ProviderLogout{}, refusal.Bad(field, "missing", "", "a string or a number")
	case r.Final && r.Session != "":
		l, err := denySession(p, revocation.String(id), issuer)
		if matches := withoutSession(p, issuer, user); dated && matches != nil {
			l.Add(cutoffLogout(service.ScopeUser, when, now, matches...))
		}
		return l, err
	case r.Final: // the user is gone for good, so also revoke tokens dated slightly ahead by a fast clock
		when = max(sent, now) + revocation.MaxAhead.Milliseconds()
	case r.Time == "": // only built-in mappings have rules with neither Time nor Final
		when = max(sent, now)
	case !dated || when < minUnixSeconds*1000 || when > now+maxMessageAge.Milliseconds():
		const limit = "the time of the event, at most 5 min ahead: seconds, milliseconds, or RFC 3339"
		soon := dated && when > now && when < now+maxRetryWait.Milliseconds()
		return service.ProviderLogout{ClockAhead: soon}, refusal.Bad(r.Time, "out_of_range", "", limit)
	case r.Session != "":
		return sessionLogout(p, revocation.String(id), user, when, now, issuer)
	}
	return cutoffLogout(service.ScopeUser, when, now, user...), userErr
}

// jsonDocument is a decoded JSON value whose members can be read by JSON pointer.
type jsonDocument struct{ value any }

var jsonPointerUnescaper = strings.NewReplacer("~1", "/", "~0", "~")

// textAt returns the string, number or boolean at a JSON pointer (RFC 6901) as a string. It returns "" for anything
// else.
func (d jsonDocument) textAt(pointer string) string {
	v := d.value
	for _, name := range strings.Split(pointer, "/")[1:] {
		members, _ := v.(map[string]any)
		list, _ := v.([]any)
		if n, err := strconv.Atoi(name); err == nil && n >= 0 && n < len(list) {
			v = list[n]
		} else {
			v = members[jsonPointerUnescaper.Replace(name)]
		}
	}

	switch v := v.(type) {
	case string, json.Number, bool:
		return fmt.Sprint(v)
	case float64: // numbers in the issuers file are decoded as float64
		return strconv.FormatFloat(v, 'f', -1, 64)
	}
	return ""
}

// timeAt returns the time at a pointer in Unix milliseconds.
func (d jsonDocument) timeAt(pointer string) (ms int64, ok bool) {
	text := d.textAt(pointer)
	if t, err := textfile.Time(text); err == nil {
		return t.UnixMilli(), true
	}
	return parseEventTime([]byte(text))
}
