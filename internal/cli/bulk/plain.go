package bulk

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Roles are the values of --as: the kinds of id that a plain list can hold.
var Roles = []string{"user", "session", "client", "tenant", "jti", "token"}

// Plain configures the parsing of a list of bare ids. The node accepts any string as an id, so a misread line would be
// "revoked" without affecting any token. Lines that may be something other than an id are therefore rejected here.
type Plain struct {
	As     string // which of the [Roles] each line names
	Prefix string // stripped from each line; a line without it is rejected
	Whole  bool   // accept ids that look like Redis keys, table rows, comments or damaged tokens
}

// isHeader reports whether name is a known column name. If p.As is set, the column must hold that kind of id.
func (p *Plain) isHeader(name string) bool {
	key := keyByColumnName[normalizeName(name)]
	return key != "" && (p.As == "" || key == p.As)
}

var (
	// redisListElement matches a list or set element as redis-cli prints it on a terminal: 1) "id".
	redisListElement = regexp.MustCompile(`^\d+[)~] (".*")$`)
	// redisNestedElement matches an element of a nested list or of a map in the output of redis-cli.
	redisNestedElement = regexp.MustCompile(`^\s*\d+(?:[)~] +(?:\d+[)~#] |\()|# ")`)
	// redisErrorLine matches a Redis error, which redis-cli prints instead of the list.
	redisErrorLine = regexp.MustCompile(`^(?:\(error\)|ERR|WRONGTYPE|NOAUTH|NOPERM|WRONGPASS|MOVED|LOADING|BUSY) `)
	// personName matches a person's name of two to four words, which is a plausible id despite its spaces.
	personName = regexp.MustCompile(`^\pL[\pL\pM.'’-]*(?: \pL[\pL\pM.'’-]*){1,3}$`)
	// uriPrefix matches ids that are URIs, such as urn:x. Their colon is part of the id, and does not end a Redis key
	// prefix.
	uriPrefix = regexp.MustCompile(`^(?:urn:|did:|arn:|mailto:|[a-z]+://)`)
	// denylistPrefix matches the usual prefixes of denylist keys in Redis, such as "blacklist:".
	denylistPrefix = regexp.MustCompile(
		`(?i)^(?:(?:jwt|token)s?[_./-]?)?(?:(?:black|block|deny)list(?:ed)?|revoked)s?[:_./-]`)
)

// Fragments of error messages.
const (
	flatListAdvice = "one id on each line, but this answer of Redis has several parts. Use redis-cli --scan, " +
		"SMEMBERS or HKEYS"
	keyPrefixAdvice = ", but this looks like a key with a prefix. " +
		"Name all that stands before the id with --prefix, or add --whole-ids if it belongs to the id"
	commentAdvice = ", but # or // may begin a comment here. A comment needs a line of its own, and a blank " +
		"after the sign"
)

// parseLine extracts the id from one line of the list, and rejects a line that may hold anything else.
func (p *Plain) parseLine(text string) (string, error) {
	text = strings.TrimSpace(text)

	// Recognize the lists and errors that redis-cli prints. All of them contain a space, so other lines skip the
	// regexps.
	if strings.Contains(text, " ") {
		if redisNestedElement.MatchString(text) {
			return "", malformedError("line", "text", flatListAdvice)
		}
		if redisErrorLine.MatchString(text) {
			return "", malformedError("line", "text", "an id, but this is an error of Redis")
		}
		if m := redisListElement.FindStringSubmatch(text); m != nil {
			id, err := strconv.Unquote(m[1]) // redis-cli's escapes are a subset of Go's
			if err != nil || !utf8.ValidString(id) {
				return "", malformedError("line", "text", "one text in UTF-8 after the number. Use redis-cli --raw")
			}
			return p.stripPrefix(id)
		}
	}

	if p.As == "token" {
		return p.stripPrefix(text) // no checks here: the node rejects anything that is not a token
	}

	// Within quotes, commas and spaces belong to the id.
	if len(text) > 2 && text[0] == '"' && text[len(text)-1] == '"' {
		text = text[1 : len(text)-1]
		if strings.Contains(text, `"`) || strings.Contains(text, `\x`) {
			return "", malformedError("line", "text",
				"one "+p.As+" on each line, without escapes. Use redis-cli --raw, or JSON")
		}
		return p.stripPrefix(text)
	}

	if why := p.whyAmbiguous(text); why != "" {
		return "", malformedError("line", "text", "one "+p.As+" on each line"+why)
	}
	return p.stripPrefix(text)
}

// whyAmbiguous returns the reason, as the end of an error message, why an unquoted line may hold more than an id. It
// returns "" if the line looks like a plain id.
func (p *Plain) whyAmbiguous(text string) string {
	const orWhole = ". If it belongs to the id, put quotes around the id or add --whole-ids"
	switch {
	case strings.ContainsAny(text, ",;\t"):
		return ". For several columns add a header, and put quotes around an id that contains a comma"
	case isNull(text) || text == "(nil)":
		return ", but this is what a database prints for a missing value"
	case p.Whole:
	case mayHaveComment(text):
		return commentAdvice + orWhole
	case strings.ContainsAny(text, verticalBars) && !isAuth0ID(text):
		return ", but | may separate columns here. A table must begin with its header" + orWhole
	case strings.ContainsFunc(text, unicode.IsSpace) &&
		(p.As == "jti" || p.As == "session" || !personName.MatchString(text)):
		return ", but a blank may separate other text from it here" + orWhole
	}
	return ""
}

// stripPrefix strips p.Prefix from text. It rejects a result that still looks like a Redis key with a prefix.
func (p *Plain) stripPrefix(text string) (string, error) {
	id, ok := strings.CutPrefix(text, p.Prefix)
	switch {
	case !ok:
		return "", malformedError("line", "text", "a key that begins with the text of --prefix")
	case p.Whole || p.As == "token":
	case strings.Contains(id, ":") && !uriPrefix.MatchString(id), hasDenylistPrefix(p.As, id):
		return "", malformedError("line", "text", "one "+p.As+" on each line"+keyPrefixAdvice)
	}
	return id, nil
}

// hasDenylistPrefix reports whether id starts with a denylist prefix such as "blacklist:". role is the kind of id.
func hasDenylistPrefix(role, id string) bool {
	if role == "jti" && (strings.HasPrefix(id, "bl_") || strings.HasPrefix(id, "bl:")) {
		return true
	}
	// Every match of denylistPrefix has an l or an r. UUIDs have neither, and so skip the slow regexp.
	return strings.ContainsAny(id, "lLrR") && denylistPrefix.MatchString(id)
}

// mayHaveComment reports whether a word of text starts with # or //.
func mayHaveComment(text string) bool {
	text = " " + text
	return strings.Contains(text, " #") || strings.Contains(text, " //")
}

// auth0Connections are the prefixes of Auth0 user ids, as in auth0|123. The | in such an id is not a column separator.
var auth0Connections = []string{
	"auth0", "email", "sms", "oauth2", "oidc", "samlp", "ad", "adfs", "waad", "okta", "google-oauth2", "google-apps",
	"apple", "facebook", "github", "linkedin", "twitter", "windowslive",
}

// isAuth0ID reports whether id has the form of an Auth0 user id.
func isAuth0ID(id string) bool {
	connection, _, ok := strings.Cut(id, "|")
	return ok && slices.Contains(auth0Connections, connection)
}

// isNull reports whether cell is an SQL NULL, as printed by mysql or by PostgreSQL's COPY.
func isNull(cell string) bool { return cell == "NULL" || cell == `\N` }
