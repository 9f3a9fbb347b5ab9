package console

import (
	"cmp"
	"encoding/json"
	"html/template"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// historyRow is an audit log entry, put into words for the History page.
type historyRow struct {
	At              time.Time
	Node, Who, From string
	What, Comment   string
	Whom            template.HTML // set if the audit log records claim values
	Reason, Error   string
	Outcome, Class  string
	Expires         time.Time // when the block expires, if the entry is a block
	Asked           bool      // the request was a dry run
	FirstStep       bool      // the node asked for a confirmation, which the audit log records as a refusal
}

// refusalExplanations maps the common error kinds in the audit log to their explanations.
var refusalExplanations = map[string]string{
	"ack":             "", // the outcome says it
	"unauthenticated": "the credential was missing or not accepted",
	"missing":         "the request lacked a value",
	"malformed":       "a value of the request could not be read",
	"out_of_range":    "a value of the request was beyond its limits",
	"too_large":       "a value of the request was too large",
	"conflict":        "parts of the request did not fit together",
	"confirm":         "a second confirmation was asked for",
	"withdrawal":      "a second confirmation was asked for",
	"lockout":         "it would have rejected the next login too",
	"grant":           "the credential is limited to other tenants or issuers",
	"action":          "the credential is limited to other actions",
	"not_allowed":     "this was not allowed",
	"no_rule":         "there was no such revocation",
	"rate":            "too many changes in a second",
	"quota":           "the credential has too many revocations in force",
	"signature":       "the token could not be verified",
	"disk":            "the disk has failed; a write may be in force all the same",
	"disk_full":       "the disk is full; a write may be in force all the same",
	"timeout":         "it took too long; a write may be in force all the same",
	"canceled":        "the caller has disconnected; a write may be in force all the same",
}

// explainRefusal puts an error kind of the audit log into words.
func explainRefusal(kind string) string {
	if text, ok := refusalExplanations[kind]; ok {
		return text
	}
	for _, r := range refusal.All() {
		if r.Kind == kind {
			return r.Message
		}
	}
	return strings.ReplaceAll(kind, "_", " ")
}

func (v *request) historyRowOf(m *revokdv1.AuditLine) historyRow {
	d := historyRow{At: m.GetTime().AsTime(), Node: m.GetNode()}
	var l audit.Line
	if json.Unmarshal([]byte(m.GetLine()), &l) != nil {
		d.What = "This line cannot be read: revokd audit verify says why"
		d.Outcome = "unknown"
		d.Class = "doubt"
		return d
	}

	d.Who = callerName(l.Who)
	d.From = l.From
	d.Comment = withoutToken(l.Comment)
	d.Asked = l.Event == "rehearsal"
	d.Reason = strings.ReplaceAll(l.Reason, "-", " ")
	d.What = describeAuditLine(&l)
	d.Error = explainRefusal(l.Error)
	var match revocation.Match
	if l.Values != nil && l.Method != signOutMethod && match.UnmarshalJSON(l.Values) == nil {
		d.Whom = v.auditedWhom(match)
	}
	if l.Rule == "block" {
		d.Expires = l.Expires
	}

	d.Outcome, d.Class = strings.ReplaceAll(l.Outcome, "_", " "), "good"
	switch l.Outcome {
	case "revoked", "unblocked", "withdrawn":
		d.Outcome = "done"
	case "covered":
		d.Outcome = "was so already"
	case "already_expired", "expired":
		d.Outcome = "nothing to do: the tokens had expired"
	case "unconfirmed":
		d.Outcome, d.Class = "done, but not confirmed by enough nodes", "doubt"
	case "refused", "failed", "":
		d.FirstStep = l.Error == "confirm" || l.Error == "withdrawal"
		d.Class = "bad"
		if d.FirstStep {
			d.Outcome, d.Class = "nothing was changed", ""
		}
	}
	if d.Asked && d.Class == "good" {
		d.Outcome, d.Class = "nothing was changed", ""
	}
	return d
}

// auditedWhom describes the claim values of an audit log entry. It leaves out the claims that the node itself derives
// from a token, such as token.times, which mean nothing to a reader.
func (v *request) auditedWhom(match revocation.Match) template.HTML {
	values := claimValuesOf(match)
	maps.DeleteFunc(values, func(name string, _ revocation.Value) bool { return strings.HasPrefix(name, "token.") })
	jti, hasJTI := values["jti"]
	stated, _ := revocation.NewMatch(values) // a subset of a valid match is valid
	s := v.subjectOf(stated)

	switch {
	case s.Kind != kindEverybody:
	case hasJTI:
		s = subject{Kind: kindToken, Text: admission.Text(jti), Issuer: s.Issuer}
	case len(values) < len(match.Names()): // a token without an id
		return ""
	}
	return s.Whom()
}

// purposeOf says what a method of the audit log is for, such as "sign in".
func purposeOf(method string) string {
	switch method {
	case "sign-in":
		return "sign in"
	case Path + "/act":
		return "act in the console"
	case "Logout", "Revoke", "RevokeBatch", "RevokeStream", "/oauth2/revoke":
		return "log somebody out"
	case "/global-token-revocation", "/logout/backchannel", "/logout/keycloak/k_logout", "/logout/webhook",
		"/logout/keycloak/k_push_not_before", "/ssf/push":
		return "report a logout at an identity provider"
	case "ChangeVoters", "FingerprintKeys", "Forget", "GossipKeys", "Join", "Leave":
		return "manage the cluster"
	}
	return cmp.Or(map[string]string{
		"Block": "block somebody", "Unblock": "lift a block", "Withdraw": "take a revocation back",
		"Rehearse": "ask what an act would do", "Diagnose": "try a logout out", "backup": "make a backup",
		"Rotate": "refresh a token", "RotateBatch": "refresh tokens",
	}[method], "call "+method)
}

// describeAuditLine puts an audit log entry into words, such as "Blocked a user" or "Tried to sign in".
func describeAuditLine(l *audit.Line) string {
	switch {
	case l.Event == "lost":
		return formatCount(l.Count) + " lines could not be written"
	case l.Event == "receipt":
		return "Ended a list of " + formatCount(l.Count) + " revocations"
	case l.Event == "unchanged":
		return formatCount(l.Count) + " requests to " + purposeOf(l.Method) + " that changed nothing"
	case l.Event == "access" && l.Count > 0:
		return formatCount(l.Count) + " more requests that were refused"
	case l.Event == "access", l.Event == "cluster" && l.Change == "": // the latter asked for no change
		return "Tried to " + purposeOf(l.Method)
	}

	done, wanted, rest := auditVerbForms(l)
	switch {
	case l.Event == "rehearsal":
		return "Asked what it would do to " + wanted + rest
	case l.Outcome == "refused" || l.Outcome == "failed":
		return "Tried to " + wanted + rest
	}
	return done + rest
}

// auditVerbForms returns the entry's verb in the past tense and in the infinitive, and the rest of the sentence.
func auditVerbForms(l *audit.Line) (done, wanted, rest string) {
	whom := " " + describeClaimNames(l.Claims)
	// These fields are empty if the request was refused before it was parsed. Its target is then unknown.
	if len(l.Claims) == 0 && l.Expires.IsZero() && l.Error != "confirm" {
		whom = " tokens"
	}
	// Further claims narrow the match, so "a tenant by role" is not the whole tenant.
	if owner, claims, narrowed := strings.Cut(whom, " by "); narrowed && owner != " tokens" {
		whom = " some tokens of" + owner + ", by " + claims
	}

	switch {
	case l.Change == "backup":
		return "Made", "make", " a backup"
	case l.Event == "cluster":
		change := l.Method
		if !strings.EqualFold(l.Change, l.Method) {
			change += " " + strings.ReplaceAll(l.Change, "_", " ")
		}
		change = strings.TrimSpace(change + " " + l.Name)
		return "Changed", "change", " the cluster: " + change
	case l.Method == signOutMethod:
		return "Signed", "sign", " out of the console"
	case l.Outcome == "withdrawn" && l.Rule == "below":
		return "Lowered or removed", "lower or remove", " the minimum of the claim " + l.Compared + " for" + whom
	case l.Outcome == "withdrawn" && l.Rule == "issued_before": // the logout stays in force for all other tokens
		return "Let", "let", " in tokens without iat for" + whom
	case l.Rule == "withdraw" || l.Method == "Withdraw" || l.Outcome == "withdrawn":
		return "Took", "take", " back the revocation for" + whom
	case l.Rule == "block":
		return "Blocked", "block", whom
	case l.Rule == "unblock":
		return "Lifted", "lift", " the block of" + whom
	case l.Rule == "below":
		return "Set", "set", " a minimum of the claim " + l.Compared + " for" + whom
	case l.Target == "session":
		return "Ended", "end", " the session of a token"
	case l.Target == "subject": // the audit log does not record exemptions
		return "Logged", "log", " the user of a token out on all or all other devices"
	case l.Target == "token":
		return "Revoked", "revoke", " a token"
	case l.Rule == "deny" || slices.Contains(l.Claims, revocation.HeaderKID):
		return "Revoked", "revoke", whom
	}
	return "Logged", "log", " out" + whom
}

// describeClaimNames describes whose tokens a rule matches, such as "a user of a tenant", from the names of its claims
// alone.
func describeClaimNames(claims []string) string {
	var known, others []string
	for _, role := range [][2]string{
		{"jti", "a token"},
		{"sid", "a session"},
		{"sub", "a user"},
		{"client_id", "a client"},
		{"tenant_id", "a tenant"},
		{revocation.HeaderKID, "a signing key"},
	} {
		if slices.Contains(claims, role[0]) {
			known = append(known, role[1])
			others = append(others, role[0])
		}
	}
	others = slices.DeleteFunc(slices.Clone(claims), func(c string) bool {
		return c == "iss" || slices.Contains(others, c)
	})

	switch {
	case len(others) > 0:
		return cmp.Or(strings.Join(known, " of "), "tokens") + " by " + joinWithAnd(others)
	case len(known) > 0:
		return strings.Join(known, " of ")
	case len(claims) > 0:
		return "all tokens of an issuer"
	}
	return "all tokens"
}
