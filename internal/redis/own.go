package redis

import (
	"slices"
	"strconv"
	"strings"

	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
)

// check answers REVOKD.CHECK.
func (c *conn) check(args [][]byte) {
	c.settle()                  // an earlier command may have revoked the token
	byToken := len(args)%2 == 0 // what follows a token, and what names one otherwise, are words with values
	var asked Revocation
	var ok bool
	if byToken {
		asked, ok = c.ask(Revocation{JWT: string(args[1])}, args[2:], "AFTER")
	} else {
		asked, ok = c.ask(Revocation{}, args[1:], "AFTER", "ISSUED")
	}
	if !ok {
		return
	}
	held := asked.After == "" || c.client.Holds(c.ctx, asked.After)
	var v revocation.Verdict
	var err error
	if byToken {
		v, err = c.client.CheckToken(c.ctx, asked.JWT)
	} else {
		v, err = c.client.CheckClaims(asked.Subject)
	}
	if v.Status == revocation.Active && !held {
		v = revocation.Verdict{Cause: revocation.CauseAfter}
	}
	switch refusal := notGenuine(err); {
	case refusal != nil && (byToken || refusal.Kind == kindExpired):
		verdict := "invalid"
		if refusal.Kind == kindExpired {
			verdict = refusal.Kind
		}
		c.verdict(2, verdict, refusal.Text)
	case err != nil:
		c.refuse(err)
	case v.Status == revocation.Active:
		c.verdict(2, v.Status.String(), "")
	case v.Status == revocation.Revoked:
		c.verdict(3, v.Status.String(), v.Rule.Reason.String())
		c.out.text("until")
		c.out.integer(int64(v.Rule.ExpiresAt))
	default:
		c.refuse(Unjudged(v.Cause, ""))
	}
}

// verdict begins an answer with n names and values. Names that are added later come behind the present ones.
func (c *conn) verdict(n int, verdict, reason string) {
	r := c.reply()
	r.pairs(n)
	r.pair("verdict", verdict)
	r.pair("reason", reason)
}

// revokeCommand answers REVOKD.REVOKE.
func (c *conn) revokeCommand(args [][]byte) {
	if asked, ok := c.ask(Revocation{Told: true}, args[1:], "TOKEN", "SCOPE", "EX", "EXAT", "REASON"); ok {
		c.revoke("", nil, asked)
	}
}

// outcome describes the result of REVOKD.REVOKE.
func (c *conn) outcome(result *node.Result, after string) {
	notes := result.Notes()
	r := &c.out
	r.pairs(5) // names that are added later come behind these
	r.pair("outcome", result.Outcome.String())
	r.text("until")
	r.integer(int64(result.Rule.ExpiresAt))
	r.text("usable-after")
	r.integer(result.UsableAfter / 1000)
	r.text("notes")
	r.array(len(notes))
	for _, n := range notes {
		r.text(n.Kind + ": " + n.Message)
	}
	r.pair("after", after)
}

// ask reads words with their values. Apart from more, the words are those that name tokens. It answers if something is wrong.
func (c *conn) ask(asked Revocation, args [][]byte, more ...string) (_ Revocation, ok bool) {
	refuse := func(why string) (Revocation, bool) {
		c.fail(errSyntax + ": " + why)
		return asked, false
	}
	s := &asked.Subject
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
			s.Issuer = &value // an empty one stands for tokens without iss
		case word == "AFTER":
			asked.After = value
		case word == "SCOPE":
			scope, known := map[string]Scope{"TOKEN": ScopeToken, "SESSION": ScopeSession, "USER": ScopeUser}[strings.ToUpper(value)]
			if asked.Scope = scope; !known {
				return refuse("SCOPE is TOKEN, SESSION or USER")
			}
		case word == "REASON":
			reason, err := revocation.ParseReason(strings.ToLower(value))
			if asked.Reason = reason; err != nil {
				return refuse("REASON is one of " + strings.Join(revocation.Reasons(), ", "))
			}
		case word == "ISSUED":
			n, err := strconv.ParseInt(value, 10, 64)
			if s.Issued = n * 1000; err != nil || n <= 0 || n > maxSeconds {
				return refuse("ISSUED is a time in Unix seconds, as in iat")
			}
		default:
			var valid bool
			if asked.Until, valid = c.deadline(args[1], "revokd.revoke", 1000, word == "EXAT"); !valid {
				return asked, false
			}
		}
	}
	if asked.JWT != "" && asked.Subject != (Subject{}) {
		return refuse("either a token or ids")
	}
	if asked.JWT == "" && slices.Contains(seen, "SCOPE") {
		return refuse("SCOPE needs TOKEN")
	}
	return asked, true
}

const maxSeconds = 100_000_000_000 // larger numbers are milliseconds
