package tagfilter

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"
	"unicode/utf16"
)

func mustTemplate(t *testing.T, payload string) *Template {
	t.Helper()
	template, err := NewTemplate(payload)
	if err != nil {
		t.Fatalf("NewTemplate(%s) = %v, want no error", payload, err)
	}
	return template
}

// matcher compiles the pattern of a template. The result matches a payload as a library does: as a whole, and with its
// bytes read as Latin-1. It returns the payload and the groups, or nil.
func matcher(t *testing.T, template *Template) func(payload string) []string {
	t.Helper()
	pattern, err := template.Pattern()
	if err != nil {
		t.Fatalf("Pattern() = %v, want no error", err)
	}

	// Go's engine refuses so many nested repetitions. Drop the inner limit, on the length of a list's later values.
	pattern = strings.NewReplacer(
		`{1,512})"){`, `+)"){`, `{0,10})){`, `*)){`, `{11,17}|[1-8][0-9]{18})){`, `+)){`).Replace(pattern)
	compiled, err := regexp.Compile(`^(?:` + pattern + `)$`)
	if err != nil {
		t.Fatalf("Pattern() = %s, want a regular expression: %v", pattern, err)
	}

	return func(payload string) []string {
		var latin1 []rune
		for _, b := range []byte(payload) {
			latin1 = append(latin1, rune(b))
		}
		return compiled.FindStringSubmatch(string(latin1))
	}
}

// wantFits fails the test unless the pattern of the template matches exactly those payloads that want maps to true.
func wantFits(t *testing.T, template *Template, want map[string]bool) {
	t.Helper()
	match := matcher(t, template)
	for payload, fits := range want {
		if got := match(payload) != nil; got != fits {
			t.Errorf("Pattern() of %.80s matches %.80s: %t, want %t", template.Marked, payload, got, fits)
		}
	}
}

// repeated returns a JSON string of n times text.
func repeated(text string, n int) string { return `"` + strings.Repeat(text, n) + `"` }

// These are JSON values at the edges of each class, and values that have no class.
var (
	plainStrings = []string{
		`"a"`, `" !#[]~"`, `"true"`, `"7"`, repeated("a", 128), repeated("a", 129), repeated("a", 170),
		repeated("a", 171), repeated("a", 512),
	}
	narrowStrings = []string{
		`"é"`, `"€"`, `"한"`, `"ก"`, `"a\"b"`, `"\\"`, `"\/\b\f\n\r\t"`, `"\u00e9"`, `"\uD7FF\uE000"`,
		repeated("€", 128),
	}
	wideStrings   = []string{`"\ud83d\ude00"`, `"\uD83D\uDE00"`, `"😀"`, repeated("😀", 128)}
	longerStrings = []string{repeated("€", 129), repeated("€", 170)}
	longStrings   = []string{repeated("a", 513), repeated("a", 2000)}
	smallIntegers = []string{`0`, `7`, `1800000000`, `99999999999`}
	largeIntegers = []string{`100000000000`, `999999999999999999`, `1000000000000000000`, `8999999999999999999`}
	fractions     = []string{`1.0`, `1800000000.123456`, `99999999999.9`}
	booleans      = []string{`true`, `false`}

	classless = []string{
		`""`, `null`, `[]`, `{}`, // these name nobody
		repeated("€", 171), repeated("é", 171), repeated("😀", 129), // so many characters may exceed 512 bytes
		"\"\x7f\"", `-1`, `-0`, `1e3`, `1.5E+3`, `0.5`, `100000000000.5`,
		`9000000000000000000`, `10000000000000000000`, // so many digits may overflow an int64
	}
)

// A pattern admits the values of its example's class, and no others. So all payloads that fit mean the same to the
// parser of claims. A value without a class stands only for itself.
func TestPatternAdmitsOnlyValuesOfTheSameClass(t *testing.T) {
	byClass := [][]string{
		plainStrings, slices.Concat(narrowStrings, wideStrings), longerStrings, longStrings,
		smallIntegers, largeIntegers, fractions, booleans,
	}
	for _, value := range classless {
		byClass = append(byClass, []string{value})
	}
	all := slices.Concat(byClass...)
	payload := func(value string) string { return `{"a":` + value + `}` }

	for _, class := range byClass {
		want := map[string]bool{}
		for _, value := range all {
			want[payload(value)] = slices.Contains(class, value)
		}

		// The strings beyond ASCII include the shorter ones with simpler characters.
		if limit := map[string]int{narrowStrings[0]: 128, longerStrings[0]: 170}[class[0]]; limit > 0 {
			for _, value := range plainStrings {
				want[payload(value)] = len(value) <= len(repeated("a", limit))
			}
			for _, value := range narrowStrings {
				want[payload(value)] = true
			}
		}
		for _, example := range class {
			wantFits(t, mustTemplate(t, payload(example)), want)
		}
	}
}

// Every character from U+0080 on has the same class, raw and escaped, so the script of a user's name never decides.
func TestPatternAdmitsEveryCharacter(t *testing.T) {
	match := matcher(t, mustTemplate(t, `{"name":"é"}`))
	for first := rune(0x80); first <= unicode.MaxRune; first += 0x80 {
		if utf16.IsSurrogate(first) {
			continue
		}

		name := []rune{first, first + 0x3f, first + 0x40, first + 0x7f}
		var escaped string
		for _, unit := range utf16.Encode(name) {
			escaped += fmt.Sprintf(`\u%04x`, unit)
		}
		for _, text := range []string{string(name), escaped, strings.ReplaceAll(strings.ToUpper(escaped), "U", "u")} {
			if match(`{"name":"`+text+`"}`) == nil {
				t.Fatalf("Pattern() of a name with é does not match the name %s, want a match", text)
			}
		}
	}
}

// No value can end its string early and bring in a claim of its own, or be one that the parser of claims refuses.
func TestPatternAdmitsNoMalformedValue(t *testing.T) {
	malformed := map[string]bool{}
	for _, value := range []string{
		`"a","sub":"b"`, `"a\\","sub":"b"`, `"a\"`, `"\x"`, `"\u00e"`, "\"a\nb\"",
		`"\ud800"`, `"\udc00"`, `"\udc00\ud800"`, `"\udbff\udbff"`, `"\ud800\ue000"`, `"\ud800a"`, // lone surrogates
		"\"\xe0\x9f\xbf\"", "\"\xf0\x8f\xbf\xbf\"", "\"\xf4\x90\x80\x80\"", "\"\xf5\x80\x80\x80\"", "\"\xf0\x9f\x98\"",
		"\"\xc3\"", "\"\x80\"", "\"\xc0\x80\"", "\"\xe0\x80\x80\"", "\"\xed\xa0\x80\"", // invalid UTF-8
		`01`, `1.`, `1,"sub":2`, `truefalse`,
	} {
		malformed[`{"a":`+value+`}`] = false
	}

	for _, example := range []string{`"a"`, `"é"`, repeated("é", 170), `1`, `1.5`, `true`} {
		wantFits(t, mustTemplate(t, `{"a":`+example+`}`), malformed)
	}
}

// All but the values must be as in the example, byte for byte. No character of a name means anything to the pattern.
func TestPatternFixesAllButTheValues(t *testing.T) {
	wantFits(t, mustTemplate(t, `{"a.b" : "x","é|\"":{"n":1},"7":null}`), map[string]bool{
		`{"a.b" : "x","é|\"":{"n":1},"7":null}`:         true,
		`{"a.b" : "yz","é|\"":{"n":23},"7":null}`:       true,
		`{"a-b" : "x","é|\"":{"n":1},"7":null}`:         false,
		`{"a.b":"x","é|\"":{"n":1},"7":null}`:           false,
		`{"a.b" : "x","è|\"":{"n":1},"7":null}`:         false,
		`{"a.b" : "x","é|\"":{"m":1},"7":null}`:         false,
		`{"a.b" : "x","é|\"":{"n":1},"8":null}`:         false,
		`{"a.b" : "x","é|\"":{"n":1}}`:                  false,
		`{"a.b" : "x","é|\"":{"n":1},"7":null,"b":"y"}`: false,
	})
}

// quote leaves only those characters unescaped that mean nothing in any engine. It leaves all of them, because the
// length of a pattern is limited.
func TestQuoteEscapesAllButHarmlessCharacters(t *testing.T) {
	const harmless = `abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789":,_`
	for b := range 256 {
		text := string([]byte{byte(b)})
		want := fmt.Sprintf(`\x%02x`, b)
		if strings.Contains(harmless, text) {
			want = text
		}
		if got := quote(text); got != want {
			t.Errorf("quote(%q) = %s, want %s", text, got, want)
		}
	}
}

// Marked has another marker of the same kind in place of each value, by which the hole can be found. Booleans are
// flipped, and what has no class or needs no marker stays.
func TestMarkersLeadToTheirHoles(t *testing.T) {
	long := repeated("a", 513)
	template := mustTemplate(t, `["x","x","é",7,100000000000,7.25,true,false,"",-1,`+long+`]`)

	want := `["m0","m1","m2",1000000003,1000000000000004,1000000005.5,false,true,"",-1,` + long + `]`
	if template.Marked != want {
		t.Fatalf("Marked = %s, want %s", template.Marked, want)
	}

	for i, c := range []struct {
		hole               *Hole
		hashable, fraction bool
	}{
		{template.StringHole("m0"), true, false},
		{template.StringHole("m1"), true, false},
		{template.StringHole("m2"), false, false},
		{template.NumberHole(1000000003), true, false},
		{template.NumberHole(1000000000000004), true, false},
		{template.NumberHole(1000000005), false, true},
	} {
		if c.hole != template.holes[i] {
			t.Fatalf("the marker of value %d leads to %+v, want %+v", i, c.hole, template.holes[i])
		}
		if c.hole.Hashable() != c.hashable || c.hole.HasFraction() != c.fraction {
			t.Errorf("%s: Hashable() = %t, HasFraction() = %t; want %t, %t",
				c.hole.text, c.hole.Hashable(), c.hole.HasFraction(), c.hashable, c.fraction)
		}
	}
}

// A value that is no marker, or that only looks like a marker of the other kind, leads to no hole.
func TestOtherValuesLeadToNoHole(t *testing.T) {
	template := mustTemplate(t, `["x",7]`) // marked as ["m0",1000000001]
	for _, s := range []string{"", "x", "m1", "1000000001"} {
		if h := template.StringHole(s); h != nil {
			t.Errorf("StringHole(%q) = %+v, want nil", s, h)
		}
	}
	for _, n := range []int64{0, 7, 1000000000} {
		if h := template.NumberHole(n); h != nil {
			t.Errorf("NumberHole(%d) = %+v, want nil", n, h)
		}
	}
}

// A fixed hole admits only the example's value.
func TestFixedHoleAdmitsOnlyTheExample(t *testing.T) {
	template := mustTemplate(t, `{"iss":"a.é","sub":"u"}`)
	issuer, user := template.holes[0], template.holes[1]
	issuer.Fix()
	if !issuer.Fixed() || user.Fixed() {
		t.Errorf("Fixed() = %t after Fix and %t without, want true and false", issuer.Fixed(), user.Fixed())
	}

	wantFits(t, template, map[string]bool{
		`{"iss":"a.é","sub":"v"}`: true,
		`{"iss":"a-é","sub":"v"}`: false,
		`{"iss":"b.é","sub":"v"}`: false,
	})
}

// Captured holes get groups from left to right, whatever the order of the calls. A group has no quotes and no fraction.
func TestCapturedHolesAreNumberedFromTheLeft(t *testing.T) {
	template := mustTemplate(t, `{"free":"x","sub":"u","roles":["r"],"n":1,"ok":true,"exp":2.5}`)
	for _, i := range []int{5, 1, 3, 1} {
		template.holes[i].Capture()
	}

	const payload = `{"free":"y","sub":"ann","roles":["a","b"],"n":42,"ok":false,"exp":1800000000.75}`
	want := []string{payload, "ann", "42", "1800000000"}
	if got := matcher(t, template)(payload); !slices.Equal(got, want) {
		t.Errorf("Pattern() has the groups %q, want %q", got, want)
	}

	for i, want := range []int{0, 1, 0, 2, 0, 3} {
		if h := template.holes[i]; h.Group() != want {
			t.Errorf("Group() of %s = %d, want %d", h.text, h.Group(), want)
		}
	}
	if got := (*Hole)(nil).Group(); got != 0 {
		t.Errorf("Group() of no hole = %d, want 0", got)
	}
}

// In the parts of a hash, a string is the number of its group, and an integer is that number negated.
func TestHashPartsTellStringsFromIntegers(t *testing.T) {
	template := mustTemplate(t, `["u",7,100000000000]`)
	parts := []any{"0a", 0}
	for _, h := range template.holes {
		h.Capture()
		parts = append(parts, h)
	}
	matcher(t, template) // numbers the groups

	got, err := json.Marshal(Hash{State: "ff", Size: 16, Parts: parts, Tag: 9})
	if want := `{"state":"ff","size":16,"parts":["0a",0,1,-2,-3],"tag":9}`; string(got) != want || err != nil {
		t.Errorf("Marshal(Hash) = %s, %v; want %s", got, err, want)
	}
}

// A list of plain strings that no check reads may have 1 to 1000 of them.
func TestFreeListMayHaveAnotherLength(t *testing.T) {
	withRoles := func(n int) string { return `{"roles":["r"` + strings.Repeat(`,"r"`, n-1) + `],"sub":"u"}` }
	for _, example := range []string{withRoles(1), withRoles(3), `{"roles":["a", "b"],"sub":"u"}`} {
		wantFits(t, mustTemplate(t, example), map[string]bool{
			withRoles(1):                     true,
			withRoles(1000):                  true,
			`{"roles":["a", "b"],"sub":"u"}`: true,

			withRoles(1001):                 false,
			`{"roles":[],"sub":"u"}`:        false,
			`{"roles":["a",1],"sub":"u"}`:   false,
			`{"roles":["a"],"sub":"u","v"}`: false,
			`{"roles":["a"]}`:               false,
		})
	}
}

// So may a list of integers.
func TestFreeListOfIntegersMayHaveAnotherLength(t *testing.T) {
	for _, id := range []string{"7", "100000000000"} {
		withIDs := func(n int) string { return `{"ids":[` + id + strings.Repeat(", "+id, n-1) + `]}` }
		wantFits(t, mustTemplate(t, withIDs(3)), map[string]bool{
			withIDs(1): true, withIDs(1000): true, withIDs(1001): false, `{"ids":[` + id + `,"a"]}`: false,
		})
	}
}

// A pattern matches its own example, whatever the length and the spacing of a list.
func TestPatternMatchesTheListOfItsExample(t *testing.T) {
	for _, separator := range []string{",", ", ", " , ", ",\n  "} {
		for _, value := range []string{`"r"`, `7`} {
			for _, length := range []int{2, 101, 300} {
				example := "[" + value + strings.Repeat(separator+value, length-1) + "]"
				wantFits(t, mustTemplate(t, example), map[string]bool{example: true})
			}
		}
	}
}

// A list that a check reads keeps its length, because an element without a group would never be looked up.
func TestCapturedListKeepsItsLength(t *testing.T) {
	template := mustTemplate(t, `{"aud":["a","b"]}`)
	for _, h := range template.holes {
		h.Capture()
	}

	wantFits(t, template, map[string]bool{
		`{"aud":["x","y"]}`:     true,
		`{"aud":["x"]}`:         false,
		`{"aud":["x","y","z"]}`: false,
	})
}

// Only the plain strings at the start of a list may vary in number. What follows them keeps its place.
func TestFreeListEndsAtAnotherKindOfValue(t *testing.T) {
	wantFits(t, mustTemplate(t, `["a","b",1,"c","","d"]`), map[string]bool{
		`["a",2,"c","","d"]`:         true,
		`["a","b","b",2,"c","","d"]`: true,
		`["a","c","","d"]`:           false,
		`["a",2,"c","c","","d"]`:     false,
		`["a",2,"c","d"]`:            false,
	})
}

// A payload may have 8 KiB, and no more.
func TestNewTemplateLimitsThePayload(t *testing.T) {
	for size, want := range map[int]error{8 << 10: nil, 8<<10 + 1: errTooLong} {
		payload := `{"a":` + repeated("a", size-len(`{"a":""}`)) + `}`
		if _, err := NewTemplate(payload); !errors.Is(err, want) {
			t.Errorf("NewTemplate(%d bytes) = %v, want %v", size, err, want)
		}
	}
}

// A pattern may have 24 KiB, and no more.
func TestPatternIsLimited(t *testing.T) {
	for size, want := range map[int]error{24 << 10: nil, 24<<10 + 1: errTooLong} {
		const dots = 6000 // each takes four bytes
		name := strings.Repeat(".", dots) + strings.Repeat("a", size-4*dots-len(`\x7b"":null\x7d`))
		payload := `{"` + name + `":null}`
		if pattern, err := mustTemplate(t, payload).Pattern(); !errors.Is(err, want) {
			t.Errorf("Pattern() that needs %d bytes = %d bytes, %v; want %v", size, len(pattern), err, want)
		}
	}
}
