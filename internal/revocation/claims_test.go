package revocation

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"pgregory.net/rapid"
)

// ParseClaims refuses a payload exactly if it is invalid JSON, is JSON that parsers read in different ways, or exceeds
// the limit on size or depth.
func TestParseClaimsRefuses(t *testing.T) {
	nestedObjects := func(n int) string { return strings.Repeat(`{"a":`, n) + "1" + strings.Repeat("}", n) }
	nestedArrays := func(n int) string { return `{"a":` + strings.Repeat("[", n) + strings.Repeat("]", n) + `}` }

	t.Run("bad payloads are refused", func(t *testing.T) {
		for want, payloads := range map[error][]string{
			ErrInvalid: {
				// Not exactly one object.
				``, ` `, `null`, `[]`, `"a"`, `{`, `{}}`, `{} {}`, "{}\x00",
				// Malformed members.
				`{"a"}`, `{"a":}`, `{"a":1,}`, `{,}`, `{a:1}`, `{'a':1}`, `{"a":1 "b":2}`, `{"a" 1}`,
				// Malformed numbers.
				`{"a":01}`, `{"a":+1}`, `{"a":.5}`, `{"a":1.}`, `{"a":1e}`, `{"a":-}`, `{"a":0x1}`, `{"a":NaN}`,
				// Malformed keywords and arrays.
				`{"a":tru}`, `{"a":True}`, `{"a":nul}`, `{"a":[1,]}`, `{"a":[1 2]}`, `{"a":[}`, `{"a":[`,
				// Malformed strings.
				`{"a":"`, `{"a":"\`, `{"a":"\x"}`, `{"a":"\u12"}`, `{"a":"\u+123"}`,
				"{\"a\":\"\n\"}", "{\"a\":\"\\n\x01\"}",
				// Lone surrogates.
				`{"a":"\ud800"}`, `{"a":"\udc00"}`, `{"a":"\ud800\ud800"}`, `{"a":"\ud800x"}`, `{"\ud800":1}`,
				// Invalid UTF-8, and a byte order mark.
				"{\"a\":\"\xff\"}", "{\"\xff\":1}", "{\"a\":\"\xed\xa0\x80\"}", "\xef\xbb\xbf{}",
				// Too large or too deep.
				`{"a":"` + strings.Repeat("x", MaxPayloadBytes) + `"}`,
				nestedObjects(MaxDepth + 1), nestedArrays(MaxDepth),
				`{"a":` + strings.Repeat("[", 4000), strings.Repeat(`{"a":`, 1600),
			},
			ErrDuplicateClaim: {
				// One object has a name twice, possibly once with an escape.
				`{"a":1,"a":1}`, `{"a":1,"\u0061":2}`, `{"\/":1,"/":2}`, `{"":1,"":2}`,
				`{"o":{"a":1,"a":2}}`, `{"o":[{"a":1,"a":2}]}`, `{"iss":"a","x":{"iss":"c"},"iss":"b"}`,
			},
		} {
			for _, payload := range payloads {
				c, err := ParseClaims([]byte(payload))
				if c != nil || !errors.Is(err, want) {
					t.Errorf("ParseClaims(%.60q) = %v, %v, want nil, %v", payload, c, err, want)
				}
			}
		}
	})

	// These payloads are just within the limits, or only seem to have a name twice.
	t.Run("the closest valid payloads are accepted", func(t *testing.T) {
		for _, payload := range []string{
			`{}`, " \t\r\n{ \"a\" : [ 1 , { } ] } \n", nestedObjects(MaxDepth), nestedArrays(MaxDepth - 1),
			`{"a":1,"A":2}`, `{"a":{"b":1},"b":{"b":1}}`, `{"a":[{"b":1},{"b":1}]}`, `{"a/b":1,"a":{"b":2}}`,
			`{"a":"\ud83d\ude00"}`,
			`{"a":"` + strings.Repeat("x", MaxPayloadBytes-len(`{"a":""}`)) + `"}`,
		} {
			if _, err := ParseClaims([]byte(payload)); err != nil {
				t.Errorf("ParseClaims(%.60q) = %v, want no error", payload, err)
			}
		}
	})
}

// The errors of ParseClaims contain no name or value from the payload, so that they are safe to log.
func TestParseClaimsErrorsDoNotQuotePayload(t *testing.T) {
	secret := "s3cr3t"
	for _, payload := range []string{
		`{"` + secret + `":"` + secret + `" x`,
		`{"` + secret + `":1,"` + secret + `":2}`,
		`{"a":"` + secret + `\q"}`,
		`{"a":` + secret + `}`,
	} {
		_, err := ParseClaims([]byte(payload))
		if err == nil || strings.Contains(err.Error(), secret) {
			t.Errorf("ParseClaims(%s) = %v, want an error without %q", payload, err, secret)
		}
	}
}

// Lookup returns each kind of JSON value as the right Value, by a plain name or by a JSON pointer. Objects, floats and
// pointers into arrays give unusable values, and null counts as missing.
func TestLookupReturnsParsedValues(t *testing.T) {
	c := claims(t, `{"s":"x\u0041\/\n😀\ud83d\ude00","n":-7,"b":false,"null":null,"o":{"in":{"deep":1}},
		"list":["a",2,true],"empty":[],"aud":"x","sub":7,
		"f":1.0,"e":1e2,"big":9223372036854775807,"bigger":9223372036854775808,
		"a/b":{"c~d":"p"},"":"empty name","/x":"slash","header.kid":"payload","org":[{"id":1}],
		"`+strings.Repeat("n", MaxNameBytes)+`":1,"`+strings.Repeat("m", MaxNameBytes+1)+`":1}`)

	for name, want := range map[string]Value{
		// Scalars keep their value. null and absent claims give the zero Value.
		"s": String("xA/\n😀😀"), "n": Int(-7), "b": Bool(false), "aud": String("x"), "sub": Int(7),
		"null": {}, "nothing": {}, "jti": {},

		// An object is unusable and keeps its text. Pointers reach its members.
		"o": {`{"in":{"deep":1}}`, rawJSON, KindUnusable}, "/o/in": {`{"deep":1}`, rawJSON, KindUnusable},
		"/o/in/deep": Int(1), "/o/in/nothing": {}, "/s/x": {},

		// Floats and integers beyond 64 bits are unusable and keep their text.
		"f": {"1.0", rawNumber, KindUnusable}, "e": {"1e2", rawNumber, KindUnusable},
		"big": Int(1<<63 - 1), "bigger": {"9223372036854775808", rawNumber, KindUnusable},

		// Members with odd names are reached by escaped pointers, and cannot pose as reserved claims.
		"/a~1b/c~0d": String("p"), "/a/b": {}, "/": String("empty name"), "/~1x": String("slash"),
		"/header.kid": String("payload"), HeaderKID: {}, TokenSHA256: {},

		// An empty array is still an array. A pointer into an array could mean any value.
		"empty":   {kind: KindArray},
		"/org/id": unusableValue, "/org/0/id": unusableValue, "/list/0": unusableValue,

		// A claim whose name is too long is dropped.
		strings.Repeat("n", MaxNameBytes): Int(1), strings.Repeat("m", MaxNameBytes+1): {},
	} {
		got := c.Lookup(name)
		if got.kind == KindArray {
			got.n &= 0xff // keep the length, and drop the position in Claims.arrayElems
		}
		if got != want {
			t.Errorf("Lookup(%q) = %+v, want %+v", name, got, want)
		}
	}
}

// The elements of an array claim keep their order and their types.
func TestParsedArrayKeepsItsElements(t *testing.T) {
	// The array in aud is stored first, so the elements of list do not begin at index 0 of the shared slice.
	c := claims(t, `{"aud":["x"],"list":["a",2,true],"empty":[]}`)
	list := c.Lookup("list")
	if got, want := c.elements(&list), []Value{String("a"), Int(2), Bool(true)}; !slices.Equal(got, want) {
		t.Errorf("elements(list) = %+v, want %+v", got, want)
	}
}

// parseNumericDate converts seconds to milliseconds without floating-point error, and rounds down.
func TestNumericDatesRoundDownToMilliseconds(t *testing.T) {
	for lit, want := range map[string]int64{
		"0":                0,
		"1735689600":       1735689600000,
		"1735689600.999":   1735689600999,
		"1735689600.9999":  1735689600999,
		"1735689600.0":     1735689600000,
		"1735689600.001":   1735689600001,
		"1735689600.5":     1735689600500,
		"1735689600.29":    1735689600290,
		"1.735689600999e9": 1735689600999,
		"1735689600e0":     1735689600000,
		"17356896e2":       1735689600000,
		"1e-3":             1,
		"1e-300":           0,
		"0.0009":           0,
		"0e0":              0,
		"99999999999.999":  99999999999999,
	} {
		if ms, problem := parseNumericDate(lit); ms != want || problem != "" {
			t.Errorf("parseNumericDate(%q) = %d, %q, want %d and no problem", lit, ms, problem, want)
		}
	}
}

// For a literal that is not a time, parseNumericDate says what it is instead. That word ends up in an error message.
func TestInvalidNumericDateNamesItsProblem(t *testing.T) {
	for lit, want := range map[string]string{
		// From the year 5138 on, a number is taken for milliseconds. Larger and negative ones are refused too.
		"100000000000":         "milliseconds",
		"1735689600000":        "milliseconds",
		"1.7356896e12":         "milliseconds",
		"1735689600000000":     "number",
		"9223372036854775807":  "number",
		"99999999999999999999": "number",
		"1e300":                "number",
		"1e999":                "number",
		"-1":                   "negative number",
		"-0.5":                 "negative number",
		"-1e300":               "negative number",
		"":                     "no number",
	} {
		if ms, problem := parseNumericDate(lit); ms != 0 || problem != want {
			t.Errorf("parseNumericDate(%q) = %d, %q, want 0, %q", lit, ms, problem, want)
		}
	}
}

// An exp that is not a time gives no time of expiry, and CheckExpiresAt says what it is instead.
func TestCheckExpiresAtReportsInvalidExp(t *testing.T) {
	for exp, kind := range map[string]string{
		`1735689600000`: "milliseconds",
		`"1735689600"`:  "no number",
		`-5`:            "negative number",
		`1e300`:         "number",
		`{}`:            "no number",
	} {
		c := claims(t, `{"exp":`+exp+`}`)
		var f *FieldError
		if err := c.CheckExpiresAt(); !errors.As(err, &f) || f.Field != "exp" || f.ValueKind != kind {
			t.Errorf("CheckExpiresAt(exp %s) = %v, want a FieldError for exp with ValueKind %q", exp, err, kind)
		}
		if _, ok := c.ExpiresAt(); ok {
			t.Errorf("ExpiresAt(exp %s) is ok, want no time", exp)
		}
	}
}

// CheckExpiresAt has no error for an exp that is absent, null or a time with a fraction.
func TestCheckExpiresAtAcceptsMissingOrValidExp(t *testing.T) {
	for _, payload := range []string{`{}`, `{"exp":null}`, `{"exp":1735689600.5}`} {
		if err := claims(t, payload).CheckExpiresAt(); err != nil {
			t.Errorf("CheckExpiresAt(%s) = %v, want nil", payload, err)
		}
	}
}

// Claims that are set one by one equal those parsed from a payload.
func TestSettersMatchParseClaims(t *testing.T) {
	parsed := claims(t, `{"iss":"i","sub":"u","n":5,"b":true,"aud":["a","b"],`+
		`"iat":1735689600,"exp":1735693200,"/x":1,"o":"p"}`)
	set := new(Claims)

	for name, v := range map[string]Value{
		"iss": String("i"), "sub": String("u"), "n": Int(5), "b": Bool(true),
		"iat": Int(1735689600), "exp": Int(1735693200),
		"/~1x": Int(1),      // the pointer to the member "/x"
		"/o":   String("p"), // the same claim as "o"
	} {
		if err := set.Set(name, v); err != nil {
			t.Fatalf("Set(%q): %v", name, err)
		}
	}
	if err := set.SetStrings("aud", "a", "b"); err != nil {
		t.Fatalf("SetStrings: %v", err)
	}
	if !reflect.DeepEqual(parsed, set) {
		t.Errorf("claims from setters = %+v\nwant the parsed claims %+v", set, parsed)
	}
}

// Set and SetStrings return ErrInvalid for an argument that they cannot store.
func TestSettersRefuseInvalidArguments(t *testing.T) {
	for name, v := range map[string]Value{
		// Bad names: empty, a malformed pointer, invalid UTF-8, too long.
		"": Int(1), "/a~": Int(1), "\xff": Int(1), strings.Repeat("x", MaxNameBytes+1): Int(1),
		// Only SetStrings can set an array.
		"list": {kind: KindArray},
	} {
		if err := new(Claims).Set(name, v); !errors.Is(err, ErrInvalid) {
			t.Errorf("Set(%.10q) = %v, want ErrInvalid", name, err)
		}
	}
	if err := new(Claims).SetStrings("/~"); !errors.Is(err, ErrInvalid) {
		t.Errorf("SetStrings(a malformed pointer) = %v, want ErrInvalid", err)
	}
}

// SetIssuedAt replaces iat without rounding it to a second.
func TestSetIssuedAtKeepsMilliseconds(t *testing.T) {
	set := claims(t, `{"iat":1735689600}`)
	set.SetIssuedAt(1735689600500)
	if ms, ok := set.IssuedAt(); ms != 1735689600500 || !ok {
		t.Errorf("IssuedAt() = %d, %v, want 1735689600500, true", ms, ok)
	}
}

// After iat or exp is set to a value that is not a time, the claims no longer have the earlier, valid time.
func TestSettingInvalidTimeClearsValidOne(t *testing.T) {
	set := claims(t, `{"iat":1735689600.5,"exp":1735693200}`)

	set.SetIssuedAt(-1)
	if _, ok := set.IssuedAt(); ok {
		t.Error("IssuedAt() is ok for an iat before 1970, want no time")
	}

	_ = set.Set("exp", String("soon"))
	if _, ok := set.ExpiresAt(); ok {
		t.Error(`ExpiresAt() is ok for the exp "soon", want no time`)
	}
}

// A long list of strings is stored as an array, not as an unusable value: arrays have no limit on their length.
func TestSetStringsAcceptsLongArrays(t *testing.T) {
	set := claims(t, `{"aud":["a","b"]}`)
	_ = set.SetStrings("aud", slices.Repeat([]string{"x"}, 1000)...)
	if got := set.Lookup("aud").Kind(); got != KindArray {
		t.Errorf("Lookup(an aud of 1000 strings).Kind() = %v, want array", got)
	}
}

// decodeWithEncodingJSON decodes a payload with encoding/json, which accepts more than ParseClaims. It also reports
// whether an object has a name twice, and whether the payload is nested too deeply.
func decodeWithEncodingJSON(payload []byte) (claims map[string]any, duplicate, tooDeep bool, err error) {
	if !json.Valid(payload) {
		return nil, false, false, errors.New("invalid")
	}

	// Walk through the tokens to find duplicates and the depth.
	d := json.NewDecoder(bytes.NewReader(payload))
	d.UseNumber()
	var names []map[string]bool // for each open object the names so far; nil for an open array
	var nameIsNext []bool       // for each open object, whether the next token is a name
	actors := 0                 // nested act objects, which do not count towards the depth
	lastName := "act"           // the latest member name; this start value makes the payload count as an act object
	for {
		tok, err := d.Token()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, false, false, err
		}

		top := len(names) - 1
		switch v := tok.(type) {
		case json.Delim:
			switch v {
			case '{', '[':
				if top >= 0 && names[top] != nil {
					nameIsNext[top] = true // after this value
				}
				if v == '{' {
					names, nameIsNext = append(names, map[string]bool{}), append(nameIsNext, true)
				} else {
					names, nameIsNext = append(names, nil), append(nameIsNext, false)
				}
				if v == '{' && lastName == "act" && len(names) == actors+1 && actors <= MaxActors {
					actors++ // the payload counts as the first
				}
				tooDeep = tooDeep || len(names)-max(actors-1, 0) > MaxDepth
			default:
				names, nameIsNext = names[:top], nameIsNext[:top]
			}
		default:
			if top < 0 || names[top] == nil {
				continue
			}
			if nameIsNext[top] {
				name := v.(string)
				lastName = name
				duplicate = duplicate || names[top][name]
				names[top][name] = true
			}
			nameIsNext[top] = !nameIsNext[top]
		}
	}

	// Decode the values.
	d = json.NewDecoder(bytes.NewReader(payload))
	d.UseNumber()
	err = d.Decode(&claims)
	if err == nil && claims == nil {
		err = errors.New("null")
	}
	return claims, duplicate, tooDeep, err
}

// mayHaveLoneSurrogate reports whether the payload may contain the escape of a surrogate. encoding/json replaces a lone
// one by U+FFFD without an error, so it cannot confirm that ParseClaims was right to refuse the payload.
func mayHaveLoneSurrogate(payload []byte) bool {
	return bytes.Contains(bytes.ToLower(payload), []byte(`\ud`))
}

// compareWithEncodingJSON returns an error if ParseClaims and encoding/json disagree about a payload: about whether it
// is valid, or about the value of a top-level claim.
func compareWithEncodingJSON(payload []byte) error {
	c, err := ParseClaims(payload)
	want, duplicate, deep, jsonErr := decodeWithEncodingJSON(payload)
	mustRefuse := jsonErr != nil || duplicate || deep || !utf8.Valid(payload) || len(payload) > MaxPayloadBytes
	switch {
	case err != nil && c != nil:
		return errors.New("ParseClaims returned both claims and an error")
	case err != nil && !errors.Is(err, ErrInvalid) && !errors.Is(err, ErrDuplicateClaim):
		return fmt.Errorf("ParseClaims = %w, want ErrInvalid or ErrDuplicateClaim", err)
	case err == nil && mustRefuse:
		return fmt.Errorf("ParseClaims succeeded, want an error (encoding/json: %v, duplicate: %v, too deep: %v)",
			jsonErr, duplicate, deep)
	case err != nil && !mustRefuse && !mayHaveLoneSurrogate(payload):
		return fmt.Errorf("ParseClaims = %w, want no error", err)
	case err != nil:
		return nil
	}

	// Both have accepted the payload. Compare the claims.
	for name, v := range want {
		canonical := topLevelClaimName(name)
		if len(canonical) > MaxNameBytes {
			continue
		}

		got := c.Lookup(canonical)
		var expect Value
		switch v := v.(type) {
		case nil:
		case string:
			expect = String(v)
		case bool:
			expect = Bool(v)
		case json.Number:
			expect = parseNumber(v.String())
		case []any:
			expect.kind = KindArray
			var elements []Value
			for _, e := range v {
				switch e := e.(type) {
				case nil:
				case string:
					elements = append(elements, String(e))
				case bool:
					elements = append(elements, Bool(e))
				case json.Number:
					elements = append(elements, parseNumber(e.String()))
				default:
					elements = append(elements, unusableValue)
				}
			}
			if got.kind == KindArray && slices.EqualFunc(c.elements(&got), elements, sameValue) {
				continue
			}
		default:
			expect = unusableValue
		}

		if !sameValue(got, expect) {
			return fmt.Errorf("Lookup(%q) = %+v, want %+v", canonical, got, expect)
		}
	}
	return nil
}

// sameValue reports whether got equals want. If want is unusableValue, got may be any object or nested array.
func sameValue(got, want Value) bool {
	if want == unusableValue {
		return got.kind == KindUnusable && got.n == rawJSON && json.Valid([]byte(got.s))
	}
	return got == want
}

// ParseClaims and encoding/json agree on random payloads, valid or not, except where ParseClaims is stricter on
// purpose.
func TestParseClaimsAgreesWithEncodingJSON(t *testing.T) {
	var value func(depth int) *rapid.Generator[string]
	// text generates the inside of a JSON string: an awkward one, or printable ASCII without quote and backslash.
	text := rapid.OneOf(
		rapid.SampledFrom([]string{
			"a", "b", "iss", "iat", `\u0061`, `\"`, `\\`, "", "😀", `\ud83d\ude00`, `\ud800`, "/", "header.kid",
		}),
		rapid.StringMatching(`[ -!#-\[\]-~]{0,6}`),
	)

	// value generates the text of a JSON value, now and then a malformed one.
	value = func(depth int) *rapid.Generator[string] {
		return rapid.Custom(func(t *rapid.T) string {
			switch k := rapid.IntRange(0, 9).Draw(t, "kind"); {
			case k == 0 && depth > 0:
				var b strings.Builder
				for i := range rapid.IntRange(0, 4).Draw(t, "members") {
					if i > 0 {
						b.WriteByte(',')
					}
					fmt.Fprintf(&b, `"%s":%s`, text.Draw(t, "name"), value(depth-1).Draw(t, "value"))
				}
				return "{" + b.String() + "}"
			case k == 1 && depth > 0:
				list := rapid.SliceOfN(value(depth-1), 0, 18).Draw(t, "elements")
				return "[" + strings.Join(list, ",") + "]"
			case k == 2:
				return rapid.SampledFrom([]string{
					"0", "-0", "1.5", "1e3", "-7", "9223372036854775807", "9223372036854775808", "1E-2",
				}).Draw(t, "number")
			case k == 3:
				return rapid.SampledFrom([]string{
					"true", "false", "null", "tru", "01", "{", "]", "",
				}).Draw(t, "word")
			}
			return `"` + text.Draw(t, "string") + `"`
		})
	}

	rapid.Check(t, func(t *rapid.T) {
		var b strings.Builder
		for i := range rapid.IntRange(0, 6).Draw(t, "claims") {
			if i > 0 {
				b.WriteByte(',')
			}
			fmt.Fprintf(&b, ` "%s" :%s`, text.Draw(t, "name"), value(9).Draw(t, "claim"))
		}
		payload := "{" + b.String() + "}"
		if err := compareWithEncodingJSON([]byte(payload)); err != nil {
			t.Fatalf("payload %s: %v", payload, err)
		}
	})
}

// CanonicalName turns a pointer with one segment into a plain name, unless that would change its meaning. All other
// valid names stay as they are, and so does its own result.
func TestCanonicalNameSimplifiesPointersWithOneSegment(t *testing.T) {
	for in, want := range map[string]string{
		// Pointers with one segment. In a pointer, ~1 stands for a slash and ~0 for a tilde.
		"/sub":  "sub",
		"/a~1b": "a/b",
		"/~0":   "~",

		// As plain names these would be empty, a pointer or a reserved claim.
		"/":             "/",
		"/~1a":          "/~1a",
		"/header.kid":   "/header.kid",
		"/token.sha256": "/token.sha256",

		// Plain names of up to MaxNameBytes, and pointers with two to MaxDepth segments.
		"sub":                    "sub",
		"header.kid":             "header.kid",
		"token.sha256":           "token.sha256",
		"a/b":                    "a/b",
		strings.Repeat("x", 128): strings.Repeat("x", 128),
		"/a/b":                   "/a/b",
		"//":                     "//",
		"/1/2/3/4/5/6/7/8":       "/1/2/3/4/5/6/7/8",
	} {
		got, err := CanonicalName(in)
		if got != want || err != nil {
			t.Errorf("CanonicalName(%.20q) = %q, %v, want %q", in, got, err, want)
		}
		if again, err := CanonicalName(got); again != got || err != nil {
			t.Errorf("CanonicalName(%q) = %q, %v, want the canonical name unchanged", got, again, err)
		}
	}
}

// CanonicalName returns ErrInvalid for a malformed or oversized name.
func TestCanonicalNameRefusesInvalidNames(t *testing.T) {
	for _, in := range []string{
		"",
		"/~", "/~2", "/a/~", // a tilde must be followed by 0 or 1
		"/1/2/3/4/5/6/7/8/9",     // more than MaxDepth segments
		"\xff",                   // invalid UTF-8
		strings.Repeat("x", 129), // longer than MaxNameBytes
	} {
		if got, err := CanonicalName(in); got != "" || !errors.Is(err, ErrInvalid) {
			t.Errorf("CanonicalName(%.20q) = %q, %v, want no name and ErrInvalid", in, got, err)
		}
	}
}

// Different paths through the objects of a payload get different names, and these are canonical. A claim name in a
// match therefore refers to exactly one member of a token.
func TestNamesOfMembersAreDistinct(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		// Draw two paths from member names that could be confused with pointers, escapes or reserved claims.
		key := rapid.SampledFrom([]string{"", "a", "b", "/", "~", "~1", "a/b", "/a", HeaderKID, TokenSHA256})
		path := rapid.SliceOfN(key, 1, 3)
		a, b := path.Draw(t, "a"), path.Draw(t, "b")
		name := func(path []string) (n string) {
			for _, p := range path {
				n = memberClaimName(n, p)
			}
			return n
		}

		if same := slices.Equal(a, b); (name(a) == name(b)) != same {
			t.Fatalf("paths %q and %q have the names %q and %q, want equal names only for equal paths",
				a, b, name(a), name(b))
		}
		if c, err := CanonicalName(name(a)); err != nil || c != name(a) {
			t.Fatalf("CanonicalName(%q) of the path %q = %q, %v, want the name unchanged", name(a), a, c, err)
		}
	})
}
