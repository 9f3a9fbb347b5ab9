package revocation

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
)

// Match names zero to four claims with their values. A token matches if it has all of them, equal in type and in every
// byte. An array claim matches if one of its elements does. The zero Match has no claims and matches every token. A
// Match is immutable.
type Match struct {
	claims []claim // sorted by name; the names are canonical and distinct, and the values are scalars
}

// NewMatch builds a match from claim names and scalar values. Errors are *FieldError. They report a bad name, a name
// that occurs twice, a value that is too long or not a scalar, and more than [MaxMatchClaims] claims.
func NewMatch(values map[string]Value) (Match, error) {
	if len(values) > MaxMatchClaims {
		return Match{}, &FieldError{Field: "match", Kind: "too_large", ValueKind: "object", Limit: "at most 4 claims"}
	}
	return newMatchOfAnySize(values)
}

// newMatchOfAnySize is [NewMatch] without the limit on the number of claims.
func newMatchOfAnySize(values map[string]Value) (Match, error) {
	m := Match{claims: make([]claim, 0, len(values))}
	for name, v := range values {
		canonical, err := canonicalNameForWrite(name)
		if err != nil {
			return Match{}, err
		}
		if !v.isScalar() {
			const limit = "a string of at most 512 bytes of valid UTF-8, a 64-bit integer or a boolean"
			field := "match." + canonical
			return Match{}, &FieldError{Field: field, Kind: "malformed", ValueKind: v.kind.String(), Limit: limit}
		}
		if canonical == TokenSHA256 && !isSHA256Hex(v) {
			const field, limit = "match." + TokenSHA256, "64 lower-case hex digits"
			return Match{}, &FieldError{Field: field, Kind: "malformed", ValueKind: v.kind.String(), Limit: limit}
		}
		m.claims = append(m.claims, claim{canonical, v})
	}

	// Two keys of the map, such as "a" and "/a", can have the same canonical name.
	slices.SortFunc(m.claims, func(a, b claim) int { return strings.Compare(a.name, b.name) })
	for i := 1; i < len(m.claims); i++ {
		if m.claims[i].name == m.claims[i-1].name {
			return Match{}, &FieldError{Field: "match." + m.claims[i].name, Kind: "conflict", Limit: "each claim once"}
		}
	}
	return m, nil
}

func isSHA256Hex(v Value) bool {
	s, ok := v.AsString()
	return ok && len(s) == 64 && strings.Trim(s, "0123456789abcdef") == ""
}

// ParseMatch reads the notation of the command line: name=value for strings and name:=value for integers and booleans,
// separated by commas. In a value \, stands for a comma and \\ for a backslash. "" is the empty match.
func ParseMatch(s string) (Match, error) {
	values := map[string]Value{}
	for _, pair := range splitAtCommas(s) {
		name, text, ok := strings.Cut(pair, "=")
		if !ok {
			const limit = "name=value, or name:=7 for an integer"
			return Match{}, &FieldError{Field: "match", Kind: "malformed", ValueKind: "string", Limit: limit}
		}

		v := String(text)
		if bareName, isTyped := strings.CutSuffix(name, ":"); isTyped {
			name = bareName
			switch text {
			case "true", "false":
				v = Bool(text == "true")
			default:
				v = parseNumber(text)
			}
		}

		if _, twice := values[name]; twice {
			return Match{}, &FieldError{Field: "match", Kind: "conflict", Limit: "each claim once"}
		}
		values[name] = v
	}
	return NewMatch(values)
}

// splitAtCommas splits s at each comma that is not escaped, and resolves the escapes \, and \\. It returns nil for "".
func splitAtCommas(s string) []string {
	if s == "" {
		return nil
	}

	var fields []string
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		switch {
		case s[i] == '\\' && i+1 < len(s) && (s[i+1] == ',' || s[i+1] == '\\'):
			i++
			b.WriteByte(s[i])
		case s[i] == ',':
			fields = append(fields, b.String())
			b.Reset()
		default:
			b.WriteByte(s[i])
		}
	}
	return append(fields, b.String())
}

// Names returns the canonical claim names in sorted order.
func (m Match) Names() []string {
	names := make([]string, len(m.claims))
	for i, c := range m.claims {
		names[i] = c.name
	}
	return names
}

// Get returns the value of the claim with that canonical name.
func (m Match) Get(name string) (Value, bool) {
	for _, c := range m.claims {
		if c.name == name {
			return c.value, true
		}
	}
	return Value{}, false
}

// Contains reports whether m has all claims of other, with the same values.
func (m Match) Contains(other Match) bool {
	for _, c := range other.claims {
		if v, ok := m.Get(c.name); !ok || v != c.value {
			return false
		}
	}
	return true
}

// With returns m with a claim added or replaced. Errors are those of [NewMatch].
func (m Match) With(name string, v Value) (Match, error) {
	values := map[string]Value{}
	for _, c := range m.claims {
		values[c.name] = c.value
	}
	values[name] = v
	return NewMatch(values)
}

// merged returns a match with the claims of both m and other. If both have a claim, the value of other wins. It does
// not enforce [MaxMatchClaims].
func (m Match) merged(other Match) Match {
	values := make(map[string]Value, len(m.claims)+len(other.claims))
	for _, c := range m.claims {
		values[c.name] = c.value
	}
	for _, c := range other.claims {
		values[c.name] = c.value
	}

	joined := Match{claims: make([]claim, 0, len(values))}
	for name, v := range values { // both matches are valid, so the values need no check
		joined.claims = append(joined.claims, claim{name, v})
	}
	slices.SortFunc(joined.claims, func(a, b claim) int { return strings.Compare(a.name, b.name) })
	return joined
}

// withClaim returns m with a claim added or replaced. Unlike [Match.With] it checks nothing: name must be canonical,
// and v a scalar.
func (m Match) withClaim(name string, v Value) Match {
	return m.merged(Match{claims: []claim{{name, v}}})
}

// MarshalJSON writes a JSON object from names to values.
func (m Match) MarshalJSON() ([]byte, error) {
	b := []byte{'{'}
	for i, c := range m.claims {
		if i > 0 {
			b = append(b, ',')
		}
		name, err := json.Marshal(c.name)
		if err != nil {
			return nil, err
		}
		b = append(append(b, name...), ':')

		switch c.value.kind {
		case KindString:
			text, err := json.Marshal(c.value.s)
			if err != nil {
				return nil, err
			}
			b = append(b, text...)
		case KindBool:
			b = strconv.AppendBool(b, c.value.n != 0)
		default:
			b = strconv.AppendInt(b, c.value.n, 10)
		}
	}
	return append(b, '}'), nil
}

// UnmarshalJSON parses the output of MarshalJSON, as strictly as [ParseClaims].
func (m *Match) UnmarshalJSON(b []byte) error {
	claims, err := ParseClaims(b)
	if err != nil {
		return err
	}

	// The keys of a match are claim names, so "/org/id" is a JSON pointer. ParseClaims has taken each key for the
	// literal name of a member, and escaped it ("/~1org~1id"). Decode the keys again to get them as written.
	var keys map[string]json.RawMessage
	if err := json.Unmarshal(b, &keys); err != nil {
		return &FieldError{Field: "match", Kind: "malformed", ValueKind: "JSON", Limit: "an object of claims"}
	}
	values := make(map[string]Value, len(keys))
	for key, raw := range keys {
		v := claims.Lookup(topLevelClaimName(key))
		if string(raw) == "null" {
			v = Value{kind: KindUnusable} // null cannot be matched, so NewMatch refuses it
		}
		values[key] = v
	}

	parsed, err := NewMatch(values)
	if err != nil {
		return err
	}
	*m = parsed
	return nil
}
