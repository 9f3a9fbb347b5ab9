package bulk

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/revokd/revokd/internal/textfile"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// keys maps common names of columns to the keys of a line. See [bareName].
var keys = map[string]string{
	"user": "user", "userid": "user", "sub": "user", "subject": "user",
	"session": "session", "sessionid": "session", "sid": "session",
	"client": "client", "clientid": "client", "azp": "client",
	"tenant": "tenant", "tenantid": "tenant", "tid": "tenant",
	"jti": "jti", "tokenid": "jti", "jwtid": "jti", "tokenjti": "jti",
	"token": "token", "accesstoken": "token", "refreshtoken": "token", "jwt": "token",
	"iss": "iss", "issuer": "iss",
	"exp": "exp", "expires": "exp", "expiresat": "exp", "expireat": "exp", "expiry": "exp", "expirydate": "exp",
	"expiration": "exp", "expirationdate": "exp", "expirationtime": "exp",
	"reason": "reason", "scope": "scope",
}

// The keys of columns whose values are not sent.
const (
	unnamed = "-"          // must be empty: spreadsheets leave such columns
	ignored = "ignored"    // says nothing about which token is meant
	flagged = "revoked"    // true or false
	dated   = "revoked_at" // a token that is not revoked has no such date
)

// bookkeeping has the other columns that tables of revoked tokens usually have. They are accepted only beside a jti or
// a token. Beside a user, the row would name more tokens without them.
var bookkeeping = map[string]string{
	"id": ignored, "pk": ignored, "type": ignored, "tokentype": ignored, "aud": ignored, "iat": ignored,
	"created": ignored, "createdat": ignored, "createdon": ignored, "insertedat": ignored, "issuedat": ignored,
	"updatedat": ignored, "useridentity": ignored, "username": ignored, "email": ignored,
	"revoked": flagged, "isrevoked": flagged, "blacklisted": flagged, "isblacklisted": flagged,
	"revokedat": dated, "revokedon": dated, "blacklistedat": dated, "blacklistedon": dated,
}

var nameSigns = strings.NewReplacer(" ", "", "_", "", "-", "", `"`, "", "'", "", "\ufeff", "")

// bareName returns the name of a column without what does not matter: case, quotes, blanks, dashes and underscores.
func bareName(name string) string { return strings.ToLower(nameSigns.Replace(strings.TrimSpace(name))) }

// columns is the meaning of a header.
type columns struct {
	keys    []string
	export  bool // the table has bookkeeping, so it was not written for this program
	tokenID int  // the place of a column token_id that stands for the jti, or -1
	// The places of a jti and a token, or -1. Only one of them is sent, so they must mean the same.
	jti, token int
	note       string
}

const wantJoin = "the jti, but token_id is the number of a row in another table. Join the tables, and export its jti. " +
	"If the numbers are the ids of the tokens, call the column jti"

// readColumns reads a header. as is what the user expects the rows to name, or empty. Errors have the name field.
func readColumns(field string, names []string, as string) (*columns, error) {
	bare := make([]string, len(names))
	c := &columns{keys: make([]string, len(names))}
	for i, name := range names {
		bare[i] = bareName(name)
		c.keys[i] = keys[bare[i]]
	}
	if c.tokenID = slices.Index(bare, "tokenid"); c.tokenID >= 0 && slices.Contains(bare, "jti") {
		c.keys[c.tokenID], c.tokenID = ignored, -1
	}
	if c.tokenID >= 0 && slices.Contains(bare, "blacklistedat") && slices.Contains(bare, "id") { // of SimpleJWT
		return nil, malformed(field, "header", wantJoin)
	}
	// A jti is better than its token, which the node would have to verify. Only a token can have a scope.
	c.jti, c.token = slices.Index(c.keys, "jti"), slices.Index(c.keys, "token")
	one, hasToken, stated := "", c.token >= 0, slices.Clone(c.keys)
	if c.jti >= 0 && !(hasToken && (as == "token" || slices.Contains(c.keys, "scope"))) {
		one = "jti"
	} else if hasToken {
		one = "token"
	}
	for i, key := range c.keys {
		switch {
		case bare[i] == "" && i > 0:
			c.keys[i] = unnamed
		case key == "" && one != "" && bookkeeping[bare[i]] != "":
			c.keys[i], c.export = bookkeeping[bare[i]], true
		case key == "" || key != ignored && slices.Contains(stated[:i], key):
			return nil, &revocation.FieldError{Field: field, Kind: "not_allowed", ValueKind: "header", Limit: fmt.Sprintf(
				"column %d is unknown or occurs twice. Remove columns that do not say whose tokens are revoked. "+
					"Known are user, session, client, tenant, jti, token, iss, exp, scope and reason", i+1)}
		case one == "" || key == one:
		case key == as:
			return nil, &revocation.FieldError{Field: field, Kind: "conflict", ValueKind: "header", Limit: fmt.Sprintf(
				"with the column %s each row names one token, and not a %s. Remove that column, or --as", one, as)}
		case slices.Contains(Roles, key), one == "token" && (key == "exp" || key == "iss"):
			c.keys[i] = ignored // it describes the one token
		}
	}
	switch {
	case slices.Contains(c.keys, flagged):
		c.note = "rows that the table marks as not revoked are left out"
	case one == "jti" && hasToken && c.export && !slices.Contains(c.keys, dated):
		c.note = "every row is revoked. SimpleJWT has these columns in its table of all refresh tokens, revoked or not"
	}
	return c, nil
}

// object returns the object for a row. It returns nil if the row has no values, or says that its token is in use.
func (c *columns) object(cells []string) (*object, error) {
	o := &object{members: make([]member, 0, len(c.keys))}
	blank, lacking, undated := true, false, false
	for i := range max(len(cells), len(c.keys)) {
		cell, key := "", unnamed
		if i < len(cells) {
			cell = strings.TrimSpace(cells[i])
		}
		if i < len(c.keys) {
			key = c.keys[i]
		}
		blank = blank && cell == ""
		switch {
		case cell == "" || isNull(cell):
			lacking = lacking || slices.Contains(Roles, key) || key == "iss" || key == flagged
			undated = undated || key == dated
		case key == unnamed:
			return nil, malformed("line", "text", "no more values than the header has names")
		case key == ignored, key == dated:
		case key == flagged:
			if revoked, err := strconv.ParseBool(cell); err != nil {
				return nil, malformed(flagged, "text", "true or false, or 1 or 0")
			} else if !revoked {
				return nil, nil
			}
		case key == "exp":
			exp, err := seconds(cell)
			if err != nil {
				return nil, err
			}
			o.members = append(o.members, member{key: key, value: exp})
		case key == "reason" && c.export && reasonOf(cell) == revokdv1.Reason_REASON_UNSPECIFIED: // in its own words
		case i == c.tokenID && len(cell) <= 10 && strings.Trim(cell, "0123456789") == "":
			return nil, malformed("line", "number", wantJoin)
		default:
			o.members = append(o.members, member{key: key, value: quote(cell)})
		}
	}
	missing := func(limit string) error {
		return &revocation.FieldError{Field: "line", Kind: "missing", ValueKind: "text", Limit: limit}
	}
	switch {
	case blank:
		return nil, nil
	case lacking: // without this value the line would name more tokens than intended
		return nil, missing("a value for each column of the header except exp, scope and reason")
	case min(c.jti, c.token) >= 0 && max(c.jti, c.token) < len(cells) && differ(cells[c.jti], cells[c.token]):
		return nil, &revocation.FieldError{
			Field: "line", Kind: "conflict", ValueKind: "text",
			Limit: "one token in each row, but this token does not have this jti. Export each of the two columns alone",
		}
	case undated && !slices.Contains(c.keys, flagged):
		return nil, missing("the date of the revocation: this token may be in use. Export only revoked tokens")
	}
	return o, nil
}

// differ reports whether a jti and a token are both stated, and are not those of one token.
func differ(jti, token string) bool {
	jti, token = strings.TrimSpace(jti), strings.TrimSpace(token)
	if jti == "" || token == "" || isNull(jti) || isNull(token) {
		return false
	}
	_, payload, _ := strings.Cut(token, ".")
	payload, _, _ = strings.Cut(payload, ".")
	b, err := base64.RawURLEncoding.DecodeString(payload)
	var claims struct{ JTI string }
	return err != nil || json.Unmarshal(b, &claims) != nil || claims.JTI != jti
}

// seconds returns the time in a cell as exp. The cell has a number as in tokens, or a date.
func seconds(cell string) (string, error) {
	if strings.Trim(cell, "0123456789.") == "" {
		return cell, nil
	}
	at, err := textfile.Time(cell)
	if errors.Is(err, textfile.ErrZone) {
		// Databases print no zone. The latest moment that the text can mean is safe: the revocation only lasts longer.
		if !strings.Contains(cell, ":") {
			cell += " 23:59:59.999"
		}
		at, err = textfile.Time(cell + "-12:00")
	}
	if err != nil {
		return "", malformed("exp", "text", "seconds since 1970, or a time such as 2026-01-31 12:00:00. "+
			"Without this column, revocations last as long as tokens can live")
	}
	return strconv.FormatFloat(float64(at.UnixMicro())/1e6, 'f', 6, 64), nil
}

// exported converts a row of a table that was exported as JSON. It returns other objects as they are.
func exported(o *object, as string) (*object, error) {
	own := func(m member) bool { return keys[m.key] == m.key }
	if o.has("match") || !slices.ContainsFunc(o.members, func(m member) bool { return !own(m) }) {
		return o, nil
	}
	names, cells := make([]string, len(o.members)), make([]string, len(o.members))
	for i, m := range o.members {
		switch names[i] = m.key; kindOf(m.value) {
		case "string":
			if m.value != `""` {
				var err error
				if cells[i], _, err = (&object{members: []member{m}}).text(m.key); err != nil {
					return o, nil
				}
			}
		case "number", "boolean":
			cells[i] = m.value
		case "null":
			cells[i] = "NULL"
		default: // such as the ids and dates of MongoDB
			if bookkeeping[bareName(m.key)] == "" {
				return o, nil
			}
			cells[i] = m.value
		}
	}
	c, err := readColumns("line", names, as)
	if err != nil || !slices.Contains(c.keys, "jti") && !slices.Contains(c.keys, "token") {
		return o, nil // the refusal of the object names the key
	}
	return c.object(cells)
}
