package bulk

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Roles are the things that the lines of a plain list can name.
var Roles = []string{"user", "session", "client", "tenant", "jti", "token"}

// Plain says how to read a list without names of columns. The node accepts any text as an id. So a line that may be
// something else is refused here: its revocation would succeed, and hit nothing.
type Plain struct {
	As     string // which of the [Roles] each line names
	Prefix string // stands before each id
	Whole  bool   // ids may look like keys, rows or comments
}

// isHeader reports whether the name of a single column says what the list has.
func (p *Plain) isHeader(name string) bool {
	key := keys[bareName(name)]
	return key != "" && (p.As == "" || key == p.As)
}

var (
	// numbered is an element of a list or a set, as redis-cli prints it to a terminal.
	numbered = regexp.MustCompile(`^\d+[)~] (".*")$`)
	// nested is an element of a list in a list, or of a map.
	nested = regexp.MustCompile(`^\s*\d+(?:[)~] +(?:\d+[)~#] |\()|# ")`)
	// failure is an error of Redis, which redis-cli prints in the place of the list.
	failure = regexp.MustCompile(`^(?:\(error\)|ERR|WRONGTYPE|NOAUTH|NOPERM|WRONGPASS|MOVED|LOADING|BUSY) `)
	// properName is a name of a few words.
	properName = regexp.MustCompile(`^\pL[\pL\pM.'’-]*(?: \pL[\pL\pM.'’-]*){1,3}$`)
	// uri begins an id whose colon is its own.
	uri = regexp.MustCompile(`^(?:urn:|did:|arn:|mailto:|[a-z]+://)`)
	// listName begins the key of a denylist.
	listName = regexp.MustCompile(`(?i)^(?:(?:jwt|token)s?[_./-]?)?(?:(?:black|block|deny)list(?:ed)?|revoked)s?[:_./-]`)
)

// Parts of refusals.
const (
	wantFlat = "one id on each line, but this answer of Redis has several parts. Use redis-cli --scan, SMEMBERS or HKEYS"
	butKey   = ", but this looks like a key with a prefix. " +
		"Name all that stands before the id with --prefix, or add --whole-ids if it belongs to the id"
	butComment = ", but # or // may begin a comment here. A comment needs a line of its own, and a blank after the sign"
)

// line returns the id in a line.
func (p *Plain) line(text string) (string, error) {
	text = strings.TrimSpace(text)
	if strings.Contains(text, " ") {
		if nested.MatchString(text) {
			return "", malformed("line", "text", wantFlat)
		}
		if failure.MatchString(text) {
			return "", malformed("line", "text", "an id, but this is an error of Redis")
		}
		if m := numbered.FindStringSubmatch(text); m != nil {
			id, err := strconv.Unquote(m[1]) // Go knows all escapes of redis-cli
			if err != nil || !utf8.ValidString(id) {
				return "", malformed("line", "text", "one text in UTF-8 after the number. Use redis-cli --raw")
			}
			return p.id(id)
		}
	}
	if p.As == "token" {
		return p.id(text) // the node verifies it
	}
	if len(text) > 2 && text[0] == '"' && text[len(text)-1] == '"' {
		if text = text[1 : len(text)-1]; strings.Contains(text, `"`) || strings.Contains(text, `\x`) {
			return "", malformed("line", "text", "one "+p.As+" on each line, without escapes. Use redis-cli --raw, or JSON")
		}
		return p.id(text)
	}
	if why := p.doubt(text); why != "" {
		return "", malformed("line", "text", "one "+p.As+" on each line"+why)
	}
	return p.id(text)
}

// doubt says why a line without quotes may be more than an id. It returns "" if there is no doubt.
func (p *Plain) doubt(text string) string {
	const orWhole = ". If it belongs to the id, put quotes around the id or add --whole-ids"
	switch {
	case strings.ContainsAny(text, ",;\t"):
		return ". For several columns add a header, and put quotes around an id that contains a comma"
	case isNull(text) || text == "(nil)":
		return ", but this is what a database prints for a missing value"
	case p.Whole:
	case mayHaveComment(text):
		return butComment + orWhole
	case strings.ContainsAny(text, bars) && !ofAuth0(text):
		return ", but | may separate columns here. A table must begin with its header" + orWhole
	case strings.ContainsFunc(text, unicode.IsSpace) &&
		(p.As == "jti" || p.As == "session" || !properName.MatchString(text)):
		return ", but a blank may separate other text from it here" + orWhole
	}
	return ""
}

// id returns the id in a text that may be a key.
func (p *Plain) id(text string) (string, error) {
	id, ok := strings.CutPrefix(text, p.Prefix)
	switch {
	case !ok:
		return "", malformed("line", "text", "a key that begins with the text of --prefix")
	case p.Whole || p.As == "token":
	case strings.Contains(id, ":") && !uri.MatchString(id), namesList(p.As, id):
		return "", malformed("line", "text", "one "+p.As+" on each line"+butKey)
	}
	return id, nil
}

// namesList reports whether an id of a role begins with the name of a denylist.
func namesList(role, id string) bool {
	if role == "jti" && (strings.HasPrefix(id, "bl_") || strings.HasPrefix(id, "bl:")) {
		return true
	}
	return strings.ContainsAny(id, "lLrR") && listName.MatchString(id) // the letters spare UUIDs the slow expression
}

// mayHaveComment reports whether # or // begins a text, or a word of it.
func mayHaveComment(text string) bool {
	text = " " + text
	return strings.Contains(text, " #") || strings.Contains(text, " //")
}

// connections begin the ids of users in Auth0, before a bar.
var connections = []string{
	"auth0", "email", "sms", "oauth2", "oidc", "samlp", "ad", "adfs", "waad", "okta", "google-oauth2", "google-apps",
	"apple", "facebook", "github", "linkedin", "twitter", "windowslive",
}

func ofAuth0(id string) bool {
	connection, _, ok := strings.Cut(id, "|")
	return ok && slices.Contains(connections, connection)
}

// isNull recognises a missing value as mysql and COPY print it.
func isNull(cell string) bool { return cell == "NULL" || cell == `\N` }
