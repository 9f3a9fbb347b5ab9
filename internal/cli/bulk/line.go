package bulk

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/textfile"
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// MaxLine is the size limit of a line in bytes, without the line ending. It leaves room for a token of 64 KiB.
const MaxLine = 66 << 10

// toRequest converts o to a request. It rejects unknown keys and times in the wrong unit, because guessing could revoke
// the wrong tokens. exp reports whether the expiry came from the key "exp". Errors are *revocation.FieldError and never
// quote a value.
func (o *lineObject) toRequest() (req *revokdv1.RevokeRequest, exp bool, err error) {
	req = &revokdv1.RevokeRequest{}
	switch {
	case o.has("token"):
		err = o.fillToken(req)
	case o.has("match"):
		err = o.fillMatch(req)
	case o.has("jti"):
		err = o.fillJTI(req)
	case o.has("user") || o.has("session") || o.has("client") || o.has("tenant"):
		err = o.fillWho(req)
	default:
		err = &revocation.FieldError{Field: "line", Kind: "missing", ValueKind: "object", Limit: "one of jti, match, token, user, session, client and tenant"}
	}
	if err != nil {
		return nil, false, err
	}

	if name, ok := o.firstUnusedKey(); ok {
		return nil, false, &revocation.FieldError{Field: name, Kind: "not_allowed", ValueKind: "key", Limit: "unknown, or without effect in this line"}
	}
	return req, o.has("exp"), nil
}

// lineObject is one line of a list as a JSON object. Rows of tables and bare ids are converted to it too.
type lineObject struct {
	members        []objectMember
	ignoredColumns []string // the quoted names of the columns that were left out
	wholeIDs       bool     // see [Plain.Whole]
}

// objectMember is a key of an object with its value.
type objectMember struct {
	key, value string // key without its quotes, value as raw JSON
	used       bool   // the value has been used; see [lineObject.firstUnusedKey]
}

// malformedError returns the error for an invalid field. kind is the type of the value that was found, such as
// "number", and limit describes what was expected.
func malformedError(field, kind, limit string) error {
	return &revocation.FieldError{Field: field, Kind: "malformed", ValueKind: kind, Limit: limit}
}

// parseObject reads a line. It refuses repeated keys, invalid UTF-8 and lone surrogates.
func parseObject(line []byte) (*lineObject, error) {
	switch {
	case len(line) > MaxLine:
		return nil, &revocation.FieldError{Field: "line", Kind: "too_large", ValueKind: "object", Limit: fmt.Sprintf("at most %d bytes", MaxLine)}
	case !utf8.Valid(line):
		return nil, malformedError("line", "text", "valid UTF-8: the file "+textfile.CodePage)
	case !json.Valid(line):
		return nil, malformedError("line", "JSON", "one JSON object")
	}
	s := skipSpace(string(line))
	if s[0] != '{' {
		return nil, malformedError("line", "JSON", "one JSON object")
	}

	// The text is valid JSON, so the members are found by counting brackets outside strings. With json.Decoder
	// the whole command takes almost twice the CPU time.
	o := &lineObject{members: make([]objectMember, 0, 4)}
	for s = skipSpace(s[1:]); s[0] != '}'; s = skipSpace(s) {
		if s[0] == ',' {
			s = skipSpace(s[1:])
		}

		end := valueEnd(s)
		key := s[1 : end-1]
		s = skipSpace(s[end:])
		s = skipSpace(s[1:]) // the colon
		end = valueEnd(s)

		if o.find(key) != nil {
			return nil, &revocation.FieldError{
				Field: quoteKey(key), Kind: "conflict", ValueKind: "key", Limit: "each key once",
			}
		}
		o.members = append(o.members, objectMember{key: key, value: s[:end]})
		s = s[end:]
	}
	return o, nil
}

func skipSpace(s string) string {
	for s != "" && (s[0] == ' ' || s[0] == '\t' || s[0] == '\r' || s[0] == '\n') {
		s = s[1:]
	}
	return s
}

// valueEnd returns the end of the JSON value at the start of s. The value must be valid.
func valueEnd(s string) int {
	depth := 0
	inString := false
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case inString && c == '\\':
			i++
		case c == '"':
			inString = !inString
			if !inString && depth == 0 {
				return i + 1
			}
		case inString:
		case c == '{' || c == '[':
			depth++
		case depth == 0 && strings.IndexByte(",}] \t\r\n", c) >= 0:
			return i // the end of a number or a literal
		case c == '}' || c == ']':
			depth--
			if depth == 0 {
				return i + 1
			}
		}
	}
	return len(s)
}

// quoteKey truncates a key to 40 bytes and quotes it, for use in a message.
func quoteKey(key string) string {
	if len(key) > 40 {
		key = key[:40]
	}
	return strconv.QuoteToASCII(key)
}

// find returns the member with this key, or nil. Escapes in keys are not decoded, so such keys never match.
func (o *lineObject) find(key string) *objectMember {
	for i := range o.members {
		if o.members[i].key == key {
			return &o.members[i]
		}
	}
	return nil
}

func (o *lineObject) has(key string) bool { return o.find(key) != nil }

// take returns the value of a member and marks the member as used.
func (o *lineObject) take(key string) (value string, ok bool) {
	m := o.find(key)
	if m == nil {
		return "", false
	}
	m.used = true
	return m.value, true
}

// firstUnusedKey returns the quoted key of the first member that has not been consumed, which is an unknown or
// misplaced key.
func (o *lineObject) firstUnusedKey() (field string, ok bool) {
	for _, m := range o.members {
		if !m.used {
			return quoteKey(m.key), true
		}
	}
	return "", false
}

// takeString returns a string member. ok is false if it is missing.
func (o *lineObject) takeString(key string) (s string, ok bool, err error) {
	raw, ok := o.take(key)
	switch {
	case !ok:
		return "", false, nil
	case raw[0] != '"':
		return "", false, malformedError(key, jsonType(raw), "a string")
	case raw == `""`:
		return "", false, &revocation.FieldError{Field: key, Kind: "missing", ValueKind: "string", Limit: "at least 1 byte"}
	case strings.IndexByte(raw, '\\') < 0:
		return raw[1 : len(raw)-1], true, nil
	}

	if err := json.Unmarshal([]byte(raw), &s); err != nil {
		return "", false, malformedError(key, "string", "a string")
	}
	// encoding/json replaces a lone surrogate with U+FFFD, which would silently change the id.
	if strings.ContainsRune(s, utf8.RuneError) && !strings.Contains(raw, "\uFFFD") {
		return "", false, malformedError(key, "string", "no lone surrogate and no escaped U+FFFD")
	}
	return s, true, nil
}

// takeID returns a member that is an id, cleaned by [token.CleanID]. The ids of users, sessions, clients and tenants
// can be integers.
func (o *lineObject) takeID(key string) (s string, ok bool, err error) {
	if m := o.find(key); m != nil && slices.Contains(Roles[:4], key) {
		if n, err := strconv.ParseInt(m.value, 10, 64); err == nil && strconv.FormatInt(n, 10) == m.value {
			m.used = true
			return m.value, true, nil
		}
	}

	s, ok, err = o.takeString(key)
	if ok && o.wholeIDs {
		s, err = revocation.Clean(key, s)
	} else if ok {
		s, err = token.CleanID(key, s)
		if strings.HasPrefix(s, "ObjectId(") { // as mongoexport writes it to CSV
			return "", ok, malformedError(key, "string",
				"the id as tokens have it: keep only the 24 digits of an ObjectId, or add --whole-ids")
		}
	}
	return s, ok, err
}

// jsonType returns the JSON type of a valid, non-empty JSON value.
func jsonType(raw string) string {
	switch raw[0] {
	case '"':
		return "string"
	case '{':
		return "object"
	case '[':
		return "array"
	case 't', 'f':
		return "boolean"
	case 'n':
		return "null"
	}
	return "number"
}

// fillToken fills req from a line that has a whole token.
func (o *lineObject) fillToken(req *revokdv1.RevokeRequest) error {
	raw, _, err := o.takeID("token")
	if err != nil {
		return err
	}
	req.Target = &revokdv1.RevokeRequest_Token{Token: raw}

	scope, ok, err := o.takeString("scope")
	if err != nil {
		return err
	}
	if ok {
		n, known := revokdv1.Scope_value["SCOPE_"+strings.ToUpper(scope)]
		if !known || n == 0 {
			return malformedError("scope", "string", "token, session or subject")
		}
		req.Scope = revokdv1.Scope(n)
	}
	return o.fillReason(req)
}

// fillWho fills req from a line that names a user, session, client or tenant.
func (o *lineObject) fillWho(req *revokdv1.RevokeRequest) error {
	who := &revokdv1.Who{}
	for key, to := range map[string]*string{"user": &who.User, "session": &who.Session, "client": &who.Client, "tenant": &who.Tenant} {
		var err error
		if *to, _, err = o.takeID(key); err != nil {
			return err
		}
	}

	iss, ok, err := o.takeID("iss")
	if err != nil {
		return err
	}
	if ok {
		who.Issuer = &iss
	}
	req.Target = &revokdv1.RevokeRequest_Who{Who: who}

	if raw, ok := o.take(cutoffKey); ok {
		if who.Session != "" { // a cutoff would leave the session's later tokens valid
			return &revocation.FieldError{
				Field: cutoffKey, Kind: "conflict", ValueKind: "key",
				Limit: "no time beside a session, which ends as a whole",
			}
		}
		if req.IssuedBefore, err = parseCutoff(raw); err != nil {
			return err
		}
	}
	return o.fillReason(req)
}

// parseCutoff parses Unix seconds, Unix milliseconds, or a date with a time zone. It does not guess a missing zone: a
// cutoff that is too early leaves tokens valid, and one that is too late revokes tokens issued after the logout.
func parseCutoff(raw string) (*timestamppb.Timestamp, error) {
	text := raw
	_ = json.Unmarshal([]byte(raw), &text) // unquotes a string, and leaves a number as it is
	at, err := textfile.Time(text)
	switch n, _ := strconv.ParseFloat(text, 64); {
	// This also rejects a spreadsheet's scientific notation, such as 1.76986E+09, which has lost digits.
	case err != nil && strings.Trim(text, "0123456789.") != "":
		return nil, malformedError(cutoffKey, jsonType(raw), err.Error())
	case n >= year2000 && n < 10*year2000:
		at = time.UnixMilli(int64(math.Ceil(n * 1000)))
	case n >= 1000*year2000 && n < 10_000*year2000:
		at = time.UnixMilli(int64(math.Ceil(n)))
	case err != nil:
		return nil, malformedError(cutoffKey, jsonType(raw), "Unix seconds or milliseconds, or RFC 3339")
	}
	return timestamppb.New(at), nil
}

// fillJTI fills req from a line that has a token id.
func (o *lineObject) fillJTI(req *revokdv1.RevokeRequest) error {
	claims := make(map[string]string, 2)
	for _, name := range [...]string{"jti", "iss"} {
		s, ok, err := o.takeID(name)
		if err != nil {
			return err
		}
		if ok {
			claims[name] = s
		}
	}
	req.Target = &revokdv1.RevokeRequest_Match{Match: &revokdv1.Match{Claims: claims}}

	if raw, ok := o.take("exp"); ok {
		var err error
		if req.ExpiresAt, err = parseExp(raw); err != nil {
			return err
		}
	}
	return o.fillReason(req)
}

// These constants help to detect a duration that was given as exp by mistake. Read as Unix seconds it would lie in the
// past, and revoke nothing. Most durations are smaller than year2000. Durations of 11 to 20 days in milliseconds are
// larger, and are recognized by being multiples of dayMillis.
const (
	year2000  = 946_684_800 // 2000-01-01 in Unix seconds
	dayMillis = 86_400_000
)

// parseExp parses exp as a JWT NumericDate (seconds), and rounds it up to milliseconds.
func parseExp(raw string) (*timestamppb.Timestamp, error) {
	const limit = "seconds since 1970 (RFC 7519 NumericDate)"
	f, err := strconv.ParseFloat(raw, 64)
	switch {
	case err != nil || jsonType(raw) != "number":
		return nil, malformedError("exp", jsonType(raw), limit)
	case f < 0:
		return nil, &revocation.FieldError{Field: "exp", Kind: "out_of_range", ValueKind: "negative number", Limit: limit}
	case f >= 100_000_000_000:
		return nil, &revocation.FieldError{Field: "exp", Kind: "out_of_range", ValueKind: "milliseconds", Limit: limit + "; this looks like milliseconds"}
	case f < year2000, f <= 20*dayMillis && math.Mod(f, dayMillis) == 0:
		return nil, &revocation.FieldError{
			Field: "exp", Kind: "out_of_range", ValueKind: "number",
			Limit: limit + "; this looks like a duration or a spreadsheet's day number, and would revoke nothing. " +
				"Without exp, revocations last as long as tokens can live",
		}
	}
	return timestamppb.New(time.UnixMilli(int64(math.Ceil(f * 1000)))), nil
}

// renameExpiryField renames the field expires_at in a node's error to exp, the name that the input line used.
func renameExpiryField(item *revokdv1.ItemError) *revokdv1.ItemError {
	if item.GetDetail().GetField() != "expires_at" {
		return item
	}
	item = proto.CloneOf(item)
	item.Detail.Field = "exp"
	item.Message = strings.ReplaceAll(item.Message, "expires_at", "exp")
	return item
}

// fillMatch fills req from a line that has an object of claims.
func (o *lineObject) fillMatch(req *revokdv1.RevokeRequest) error {
	raw, _ := o.take("match")
	if jsonType(raw) != "object" {
		return malformedError("match", jsonType(raw), "an object of claims")
	}
	var m revocation.Match
	if err := m.UnmarshalJSON([]byte(raw)); err != nil {
		return fmt.Errorf("match: %w", err)
	}
	if len(m.Names()) == 0 {
		return &revocation.FieldError{Field: "match", Kind: "missing", ValueKind: "object", Limit: "at least one claim: a list cannot revoke everything"}
	}
	req.Target = &revokdv1.RevokeRequest_Match{Match: ProtoMatch(m)}

	for _, field := range []struct {
		key string
		to  **timestamppb.Timestamp
	}{{"expires_at", &req.ExpiresAt}, {"issued_before", &req.IssuedBefore}} {
		if raw, ok := o.take(field.key); ok {
			at, err := parseTime(field.key, raw)
			if err != nil {
				return err
			}
			*field.to = timestamppb.New(at)
		}
	}

	if raw, ok := o.take("below"); ok {
		below, err := parseBelow(raw)
		if err != nil {
			return err
		}
		req.Below = below
	}
	return o.fillReason(req)
}

// parseTime parses RFC 3339 or Unix milliseconds. It rejects a number that looks like seconds or microseconds, which
// read as milliseconds would lie in 1970 or in the far future.
func parseTime(field, raw string) (time.Time, error) {
	const limit = "RFC 3339, or Unix milliseconds"
	switch jsonType(raw) {
	case "string":
		var s string
		if json.Unmarshal([]byte(raw), &s) == nil {
			if at, err := textfile.Time(s); err == nil {
				return at, nil
			}
		}
	case "number":
		n, err := strconv.ParseInt(raw, 10, 64)
		switch {
		case err != nil:
		case n < 100_000_000_000:
			return time.Time{}, &revocation.FieldError{Field: field, Kind: "out_of_range", ValueKind: "seconds", Limit: limit + "; this looks like seconds"}
		case n < 100_000_000_000_000:
			return time.UnixMilli(n), nil
		default:
			return time.Time{}, &revocation.FieldError{Field: field, Kind: "out_of_range", ValueKind: "number", Limit: limit + " before the year 5138"}
		}
	}
	return time.Time{}, malformedError(field, jsonType(raw), limit)
}

// parseBelow parses a threshold, such as {"claim":"token_version","value":7}.
func parseBelow(raw string) (*revokdv1.Below, error) {
	const limit = `an object such as {"claim":"token_version","value":7}`
	if jsonType(raw) != "object" {
		return nil, malformedError("below", jsonType(raw), limit)
	}
	o, err := parseObject([]byte(raw))
	if err != nil {
		return nil, err
	}

	claim, ok, err := o.takeString("claim")
	if err != nil || !ok {
		return nil, malformedError("below", "object", limit)
	}
	value, ok := o.take("value")
	if !ok {
		return nil, malformedError("below", "object", limit)
	}
	n, err := strconv.ParseInt(value, 10, 64)
	if _, more := o.firstUnusedKey(); err != nil || more {
		return nil, malformedError("below", "object", limit)
	}
	return &revokdv1.Below{Claim: claim, Value: n}, nil
}

// fillReason sets the reason of req, if the line has one.
func (o *lineObject) fillReason(req *revokdv1.RevokeRequest) error {
	s, ok, err := o.takeString("reason")
	if err != nil || !ok {
		return err
	}
	req.Reason = reasonOf(s)
	if req.Reason == revokdv1.Reason_REASON_UNSPECIFIED {
		return malformedError("reason", "string", "a reason of the closed list such as logout")
	}
	return nil
}

var toSnakeCase = strings.NewReplacer("-", "_", " ", "_")

// reasonOf returns the reason with this name, or REASON_UNSPECIFIED if there is none.
func reasonOf(name string) revokdv1.Reason {
	return revokdv1.Reason(
		revokdv1.Reason_value["REASON_"+strings.ToUpper(toSnakeCase.Replace(strings.TrimSpace(name)))])
}

// ProtoMatch converts m to its protobuf message.
func ProtoMatch(m revocation.Match) *revokdv1.Match {
	out := &revokdv1.Match{}
	for _, name := range m.Names() {
		v, _ := m.Get(name)
		if s, ok := v.AsString(); ok {
			setMapEntry(&out.Claims, name, s)
		} else if n, ok := v.AsInt(); ok {
			setMapEntry(&out.Integers, name, n)
		} else if b, ok := v.AsBool(); ok {
			setMapEntry(&out.Booleans, name, b)
		}
	}
	return out
}

// setMapEntry sets an entry of *m, which it allocates if necessary.
func setMapEntry[V any](m *map[string]V, name string, v V) {
	if *m == nil {
		*m = make(map[string]V)
	}
	(*m)[name] = v
}
