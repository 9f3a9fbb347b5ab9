package redis

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
)

// checkCommand answers REVOKD.CHECK.
func (c *conn) checkCommand(args [][]byte) {
	c.flushWrites() // an earlier command may have revoked the token

	// Keywords and values come in pairs. With the command name, an even count thus means that a token comes first.
	byToken := len(args)%2 == 0
	var asked request
	var ok bool
	if byToken {
		asked, ok = c.parseKeywords(request{JWT: string(args[1])}, args[2:], "AFTER")
	} else {
		asked, ok = c.parseKeywords(request{}, args[1:], "AFTER", "ISSUED")
	}
	if !ok {
		return
	}

	q := service.CheckRequest{Token: asked.JWT}
	if !byToken {
		q = c.checkRequestFor(asked.IDs)
	}
	if asked.After != "" {
		q.After = []string{asked.After}
	}

	switch a, err := c.check(q); {
	case err != nil:
		c.failWithError(err)
	case a.Status == service.Active:
		c.appendVerdict(2, a.Status.String(), "")
	case a.Status == service.Revoked:
		c.appendVerdict(3, a.Status.String(), a.Verdict.Rule.Reason.String())
		c.out.bulkString("until")
		c.out.integer(int64(a.Verdict.Rule.ExpiresAt))
	default:
		c.appendVerdict(2, a.Status.String(), refusalText(refusal.Of(cmp.Or(a.Err, service.ErrTooOld))))
	}
}

// appendVerdict begins a map reply of n fields. New fields go at the end, because RESP2 clients read by position.
func (c *conn) appendVerdict(n int, verdict, reason string) {
	r := c.reply()
	r.mapHeader(n)
	r.pair("verdict", verdict)
	r.pair("reason", reason)
}

// revokeCommand answers REVOKD.REVOKE.
func (c *conn) revokeCommand(args [][]byte) {
	if isLogout(args[1:]) {
		c.logoutCommand(args[1:])
		return
	}
	asked, ok := c.parseKeywords(request{WantsOutcome: true}, args[1:], "TOKEN", "SCOPE", "EX", "EXAT", "REASON")
	if ok {
		c.queueRevocations("", asked)
	}
}

// appendOutcome appends the reply to REVOKD.REVOKE. after is the write's consistency token, which a client can pass to
// a later check to be sure that the check sees this write.
func (c *conn) appendOutcome(result *service.Result, after string) {
	notes := result.Notes()
	r := &c.out
	r.mapHeader(5) // add new fields at the end: RESP2 clients read by position
	r.pair("outcome", result.Outcome.String())
	r.bulkString("until")
	r.integer(int64(result.Rule.ExpiresAt))
	r.bulkString("usable-after")
	r.integer(result.UsableAfter / 1000)
	r.bulkString("notes")
	r.array(len(notes))
	for _, n := range notes {
		r.bulkString(n.Kind + ": " + n.Message)
	}
	r.pair("after", after)
}

// parseKeywords parses pairs of keyword and value into asked. It accepts ID, USER, SESSION, CLIENT, TENANT, ISSUER and
// the keywords in more. On failure it replies with an error.
func (c *conn) parseKeywords(asked request, args [][]byte, more ...string) (_ request, ok bool) {
	refuse := func(why string) (request, bool) {
		c.fail(errSyntax + ": " + why)
		return asked, false
	}

	s := &asked.IDs
	var seen []string
	for ; len(args) > 0; args = args[2:] {
		word := strings.ToUpper(string(args[0]))
		to := map[string]*string{"ID": &s.JTI, "USER": &s.User, "SESSION": &s.Session, "CLIENT": &s.Client, "TENANT": &s.Tenant, "TOKEN": &asked.JWT}[word]
		switch {
		case to == nil && word != "ISSUER" && !slices.Contains(more, word), word == "TOKEN" && !slices.Contains(more, word):
			return refuse("want " + c.command.syntax)
		case len(args) == 1 || len(args[1]) == 0 && word != "ISSUER":
			return refuse("a value is missing behind " + word)
		case slices.Contains(seen, word):
			return refuse(word + " occurs twice")
		}
		seen = append(seen, word)

		value := string(args[1])
		switch {
		case to != nil:
			*to = value
		case word == "ISSUER":
			s.Issuer = &value // an empty issuer selects the tokens without iss
		case word == "AFTER":
			asked.After = value
		case word == "SCOPE":
			scope, known := revokeScopes[strings.ToUpper(value)]
			asked.Scope = scope
			if !known {
				return refuse("SCOPE is TOKEN, SESSION or USER")
			}
		case word == "REASON":
			reason, err := revocation.ParseReason(strings.ToLower(value))
			asked.Reason = reason
			if err != nil {
				return refuse("REASON is one of " + strings.Join(revocation.Reasons(), ", "))
			}
		case word == "ISSUED":
			n, err := strconv.ParseInt(value, 10, 64)
			s.IssuedAt = n * 1000
			if err != nil || n <= 0 || n > maxUnixSeconds {
				return refuse("ISSUED is a time in Unix seconds, as in iat")
			}
		default: // EX or EXAT
			var err error
			if asked.Until, err = c.command.Deadline(args[1], word, c.now()); err != nil {
				c.failWithError(err)
				return asked, false
			}
		}
	}

	if asked.JWT != "" && asked.IDs != (service.IDs{}) {
		return refuse("either a token or ids")
	}
	if asked.JWT == "" && slices.Contains(seen, "SCOPE") {
		return refuse("SCOPE needs TOKEN")
	}
	return asked, true
}

var revokeScopes = map[string]service.Scope{
	"TOKEN": service.ScopeDefault, "SESSION": service.ScopeSession, "USER": service.ScopeUser,
}

// maxUnixSeconds is the largest accepted time in Unix seconds. A larger number is probably in milliseconds by mistake.
const maxUnixSeconds = 100_000_000_000
