package bulk

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/jwtpart"
	"github.com/revokd/revokd/internal/shared/textfile"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// keyByColumnName maps common column names, normalized by [normalizeName], to the JSON keys of a line.
var keyByColumnName = map[string]string{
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

// cutoffKey is the JSON key of a line's cutoff time. A line that names a user, client or tenant and has this key
// revokes only the tokens issued before that time.
const cutoffKey = "issued_before"

// cutoffColumnNames are the normalized names of columns that hold a cutoff time. created_at is left out on purpose: a
// row may have been created long before the logout.
var cutoffColumnNames = []string{
	"issuedbefore", "time", "timestamp", "loggedoutat", "logoutat", "logouttime", "revokedat", "passwordchangedat",
}

// Pseudo-keys for columns whose values are not sent to the node.
const (
	unnamedColumn     = "-"          // a column without a header, as spreadsheets export them; must be empty
	ignoredColumn     = "ignored"    // a column that does not identify the token
	revokedFlagColumn = "revoked"    // a boolean; rows with false are skipped
	revokedAtColumn   = "revoked_at" // the time of revocation; empty for a token that is not revoked
)

// revocationStateColumns maps the names of columns that say whether a row's token is revoked to their pseudo-keys. A
// table may list valid tokens too, which would be revoked if these columns were ignored.
var revocationStateColumns = map[string]string{
	"revoked":       revokedFlagColumn,
	"isrevoked":     revokedFlagColumn,
	"blacklisted":   revokedFlagColumn,
	"isblacklisted": revokedFlagColumn,
	"revokedat":     revokedAtColumn,
	"revokedon":     revokedAtColumn,
	"blacklistedat": revokedAtColumn,
	"blacklistedon": revokedAtColumn,
}

// punctuationRemover removes the characters that do not matter in a column name.
var punctuationRemover = strings.NewReplacer(" ", "", "_", "", "-", "", `"`, "", "'", "", "\ufeff", "", "\n", "")

// normalizeName normalizes a column name: lower case, without quotes, white space, hyphens and underscores.
func normalizeName(name string) string {
	return strings.ToLower(punctuationRemover.Replace(strings.TrimSpace(name)))
}

// tableHeader is a parsed header: keys has the JSON key or pseudo-key of each column.
type tableHeader struct {
	keys         []string
	ignoredNames []string // the quoted names of the ignored columns
	isTableDump  bool     // has columns such as created_at, so it is a dump of an application's table
	tokenIDIndex int      // index of a token_id column that is used as the jti, or -1
	// Indexes of the jti and token columns, or -1. If a table has both, only one is sent to the node, so a row is
	// rejected unless its token has its jti.
	jtiIndex, tokenIndex int
	note                 string // a warning for the user, or ""; see [Form.Note]
}

const joinTablesAdvice = "the jti, but token_id is the number of a row in another table. Join the tables, " +
	"and export its jti. If the numbers are the ids of the tokens, call the column jti"

// parseHeader works out the meaning of each column from the names in a header. as is the value of the --as flag, or
// empty. field names the header's position in error messages, such as "line 1".
func parseHeader(field string, names []string, as string) (*tableHeader, error) {
	normalized := make([]string, len(names))
	c := &tableHeader{keys: make([]string, len(names))}
	for i, name := range names {
		normalized[i] = normalizeName(name)
		c.keys[i] = keyByColumnName[normalized[i]]
	}

	// token_id is taken for the jti, unless the table has a jti column too.
	c.tokenIDIndex = slices.Index(normalized, "tokenid")
	if c.tokenIDIndex >= 0 && slices.Contains(normalized, "jti") {
		c.keys[c.tokenIDIndex] = ignoredColumn
		c.tokenIDIndex = -1
	}
	// These columns identify Django SimpleJWT's blacklist table. Its token_id is a foreign key and not a jti.
	if c.tokenIDIndex >= 0 && slices.Contains(normalized, "blacklistedat") && slices.Contains(normalized, "id") {
		return nil, malformedError(field, "header", joinTablesAdvice)
	}

	// Prefer the jti to the raw token, which the node would have to verify. A scope column needs the token, whose
	// claims name the session or user to revoke.
	c.jtiIndex, c.tokenIndex = slices.Index(c.keys, "jti"), slices.Index(c.keys, "token")
	tokenKey := ""
	hasToken := c.tokenIndex >= 0
	headerKeys := slices.Clone(c.keys)
	if c.jtiIndex >= 0 && !(hasToken && (as == "token" || slices.Contains(c.keys, "scope"))) {
		tokenKey = "jti"
	} else if hasToken {
		tokenKey = "token"
	}

	refuse := func(i int, why string) (*tableHeader, error) {
		return nil, &revocation.FieldError{
			Field: field, Kind: "not_allowed", ValueKind: "header", Limit: fmt.Sprintf("column %d %s", i+1, why),
		}
	}

	// Decide what each column means, now that it is known whether a row names a single token.
	for i, key := range c.keys {
		switch {
		case normalized[i] == "" && i > 0:
			c.keys[i] = unnamedColumn
		case tokenKey == "" && slices.Contains(cutoffColumnNames, normalized[i]) && !slices.Contains(c.keys, cutoffKey):
			c.keys[i] = cutoffKey
		// If each row names one token, an unknown column cannot change what is revoked, and is ignored. The exceptions
		// are issued_before and below, which suggest that many tokens were meant. In other tables the next cases reject
		// unknown columns, because they might be meant to narrow the revocation.
		case key == "" && tokenKey != "" && normalized[i] != normalizeName(cutoffKey) && normalized[i] != "below":
			c.keys[i] = cmp.Or(revocationStateColumns[normalized[i]], ignoredColumn)
			c.isTableDump = true
		case key == "" && slices.Contains(cutoffColumnNames, normalized[i]):
			return refuse(i, "is a time, but another column already says which tokens are revoked. Remove one of them")
		case key == "":
			return refuse(i, "is unknown. Remove it, or rename it if it says whose tokens are revoked. "+
				"Known are user, session, client, tenant, jti, token, iss, exp, issued_before, scope and reason")
		case key != ignoredColumn && slices.Contains(headerKeys[:i], key):
			return refuse(i, fmt.Sprintf("means the same as column %d. Remove it, or give its values rows of their own",
				slices.Index(headerKeys, key)+1))
		case tokenKey == "" || key == tokenKey:
		case key == as:
			return nil, &revocation.FieldError{Field: field, Kind: "conflict", ValueKind: "header", Limit: fmt.Sprintf(
				"with the column %s each row names one token, and not a %s. Remove that column, or --as", tokenKey, as)}
		case slices.Contains(Roles, key), tokenKey == "token" && (key == "exp" || key == "iss"):
			c.keys[i] = ignoredColumn // redundant, because the jti or token already identifies the token
		}
		if c.keys[i] == ignoredColumn {
			c.ignoredNames = append(c.ignoredNames, quoteKey(strings.Trim(names[i], `" `)))
		}
	}

	switch {
	case slices.Contains(c.keys, revokedFlagColumn):
		c.note = "rows that the table marks as not revoked are left out"
	case tokenKey == "jti" && hasToken && c.isTableDump && !slices.Contains(c.keys, revokedAtColumn):
		c.note = "every row is revoked. SimpleJWT has these columns in its table of all refresh tokens, revoked or not"
	}
	return c, nil
}

// rowToObject converts a row to a line's JSON object. It returns nil if the row is empty or marked as not revoked.
func (c *tableHeader) rowToObject(cells []string) (*lineObject, error) {
	o := &lineObject{members: make([]objectMember, 0, len(c.keys)), ignoredColumns: c.ignoredNames}
	blank := true
	missingValue := false
	undated := false
	for i := range max(len(cells), len(c.keys)) {
		cell, key := "", unnamedColumn
		if i < len(cells) {
			cell = strings.TrimSpace(cells[i])
		}
		if i < len(c.keys) {
			key = c.keys[i]
		}
		blank = blank && cell == ""
		switch {
		case cell == "" || isNull(cell):
			missingValue = missingValue || slices.Contains(Roles, key) || key == "iss" || key == revokedFlagColumn ||
				key == cutoffKey
			undated = undated || key == revokedAtColumn
		case key == unnamedColumn:
			return nil, malformedError("line", "text", "no more values than the header has names")
		case key == ignoredColumn, key == revokedAtColumn:
		case key == revokedFlagColumn:
			if revoked, err := strconv.ParseBool(cell); err != nil {
				return nil, malformedError(revokedFlagColumn, "text", "true or false, or 1 or 0")
			} else if !revoked {
				return nil, nil
			}
		case key == "exp":
			exp, err := expFromCell(cell)
			if err != nil {
				return nil, err
			}
			o.members = append(o.members, objectMember{key: key, value: exp})
		// Ignore an application's free-text reason.
		case key == "reason" && c.isTableDump && reasonOf(cell) == revokdv1.Reason_REASON_UNSPECIFIED:
		case i == c.tokenIDIndex && len(cell) <= 10 && strings.Trim(cell, "0123456789") == "":
			return nil, malformedError("line", "number", joinTablesAdvice)
		default:
			o.members = append(o.members, objectMember{key: key, value: quoteJSON(cell)})
		}
	}

	// Reject a row that could revoke the wrong tokens.
	missing := func(limit string) error {
		return &revocation.FieldError{Field: "line", Kind: "missing", ValueKind: "text", Limit: limit}
	}
	switch {
	case blank:
		return nil, nil
	// The cells of a row narrow what it revokes. With an empty user, for example, it would revoke a whole tenant.
	case missingValue:
		return nil, missing("a value for each column of the header except exp, scope and reason")
	case min(c.jtiIndex, c.tokenIndex) >= 0 && max(c.jtiIndex, c.tokenIndex) < len(cells) &&
		jtiMismatch(cells[c.jtiIndex], cells[c.tokenIndex]):
		return nil, &revocation.FieldError{
			Field: "line", Kind: "conflict", ValueKind: "text",
			Limit: "one token in each row, but this token does not have this jti. Export each of the two columns alone",
		}
	case undated && !slices.Contains(c.keys, revokedFlagColumn):
		return nil, missing("the date of the revocation: this token may be in use. Export only revoked tokens")
	}
	return o, nil
}

// jtiMismatch reports whether both cells have a value and the token's jti claim is not jti.
func jtiMismatch(jti, token string) bool {
	jti, token = strings.TrimSpace(jti), strings.TrimSpace(token)
	if jti == "" || token == "" || isNull(jti) || isNull(token) {
		return false
	}

	var claims struct{ JTI string }
	return json.Unmarshal(jwtpart.Payload(token), &claims) != nil || claims.JTI != jti
}

// expFromCell converts a cell with Unix seconds or a date to the value of exp.
func expFromCell(cell string) (string, error) {
	if strings.Trim(cell, "0123456789.") == "" {
		return cell, nil
	}

	at, err := textfile.Time(cell)
	if errors.Is(err, textfile.ErrZone) {
		// Databases often print no time zone. Assume the latest instant that the value can mean, which is safe: the
		// revocation only lasts longer.
		if !strings.Contains(cell, ":") {
			cell += " 23:59:59.999"
		}
		at, err = textfile.Time(cell + "-12:00")
	}
	if err != nil {
		return "", malformedError("exp", "text", "seconds since 1970, or a time such as 2026-01-31 12:00:00. "+
			"Without this column, revocations last as long as tokens can live")
	}
	return strconv.FormatFloat(float64(at.UnixMicro())/1e6, 'f', 6, 64), nil
}

// convertExportedRow treats a JSON object with a database's column names as a table row, and converts it. Other objects
// are returned unchanged.
func convertExportedRow(o *lineObject, as string) (*lineObject, error) {
	own := func(m objectMember) bool { return keyByColumnName[m.key] == m.key || m.key == cutoffKey }
	if o.has("match") || !slices.ContainsFunc(o.members, func(m objectMember) bool { return !own(m) }) {
		return o, nil
	}

	names, cells := make([]string, len(o.members)), make([]string, len(o.members))
	var nested []int
	for i, m := range o.members {
		names[i] = m.key
		switch jsonType(m.value) {
		case "string":
			if m.value != `""` {
				var err error
				if cells[i], _, err = (&lineObject{members: []objectMember{m}}).takeString(m.key); err != nil {
					return o, nil
				}
			}
		case "number", "boolean":
			cells[i] = m.value
		case "null":
			cells[i] = "NULL"
		default: // an object or array, such as MongoDB's {"$oid": ...}
			cells[i] = m.value
			nested = append(nested, i)
		}
	}

	c, err := parseHeader("line", names, as)
	if err != nil || c.jtiIndex < 0 && c.tokenIndex < 0 && !slices.Contains(c.keys, cutoffKey) {
		return o, nil // o.toRequest will reject the unknown key by name
	}

	// An object or array is acceptable only in a column whose value is not needed.
	for _, i := range nested {
		switch c.keys[i] {
		case ignoredColumn, revokedAtColumn:
		// The expiry is optional: by default, the revocation lasts for the maximum token lifetime.
		case "exp":
			c.keys[i] = ignoredColumn
			c.ignoredNames = append(c.ignoredNames, quoteKey(names[i]))
		default:
			return o, nil
		}
	}
	return c.rowToObject(cells)
}
