package revocation

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// ParseMatch accepts exactly the valid matches in the notation of the command line: name=value for a string, and
// name:=value for an integer or a boolean.
func TestParseMatch(t *testing.T) {
	// Each text maps to the JSON form of its match.
	t.Run("valid matches keep their names, types and values", func(t *testing.T) {
		for text, want := range map[string]string{
			``:                        `{}`,
			`sub=u`:                   `{"sub":"u"}`,
			`sub=u,iss=i`:             `{"iss":"i","sub":"u"}`,
			`sub=`:                    `{"sub":""}`,
			`sub=a=b`:                 `{"sub":"a=b"}`,
			`sub=a\,b,iss=c\\d\e`:     `{"iss":"c\\d\\e","sub":"a,b"}`,
			`n:=7,b:=true,s=7`:        `{"b":true,"n":7,"s":"7"}`,
			`n:=-9223372036854775808`: `{"n":-9223372036854775808}`,
			`/org/id=x`:               `{"/org/id":"x"}`,
			`/sub=x`:                  `{"sub":"x"}`,
			`header.kid=k`:            `{"header.kid":"k"}`,
			`/header.kid=k`:           `{"/header.kid":"k"}`,
			`urn:x:=1`:                `{"urn:x":1}`,
			`a=1,b=2,c=3,d=4`:         `{"a":"1","b":"2","c":"3","d":"4"}`,
			`token.sha256=` + strings.Repeat("0f", 32): `{"token.sha256":"` + strings.Repeat("0f", 32) + `"}`,
			`s=` + strings.Repeat("x", MaxValueBytes):  `{"s":"` + strings.Repeat("x", MaxValueBytes) + `"}`,
		} {
			m, err := ParseMatch(text)
			if err != nil {
				t.Errorf("ParseMatch(%.40q) = %v, want no error", text, err)
				continue
			}
			if got := must(json.Marshal(m)); string(got) != want {
				t.Errorf("ParseMatch(%.40q) = %.80s, want %.80s", text, got, want)
			}
		}
	})

	// Each text maps to the Field and Kind of its FieldError.
	t.Run("invalid matches give a FieldError", func(t *testing.T) {
		for text, want := range map[string]struct{ field, kind string }{
			// A pair without "=".
			`sub`:    {"match", "malformed"},
			`sub=u,`: {"match", "malformed"},
			`,`:      {"match", "malformed"},
			// A claim name that is empty, is a malformed pointer or has a control character.
			`=x`:         {"claim name", "missing"},
			`/a~=x`:      {"claim name", "malformed"},
			"a\x1b[2J=x": {"claim name", "malformed"},
			"/a\n=x":     {"claim name", "malformed"},
			"a\x7f=x":    {"claim name", "malformed"},
			"a\u009b=x":  {"claim name", "malformed"},
			// After ":=", something other than a plain 64-bit integer or a boolean.
			`n:=1.0`:                 {"match.n", "malformed"},
			`n:=1e3`:                 {"match.n", "malformed"},
			`n:=`:                    {"match.n", "malformed"},
			`n:="x"`:                 {"match.n", "malformed"},
			`n:=null`:                {"match.n", "malformed"},
			`n:=9223372036854775808`: {"match.n", "malformed"},
			// A claim twice ("/a" is the same as "a"), or more than MaxMatchClaims claims.
			`a=1,a=2`:             {"match", "conflict"},
			`a=1,/a=2`:            {"match.a", "conflict"},
			`a=1,b=2,c=3,d=4,e=5`: {"match", "too_large"},
			// Invalid UTF-8, and a value or name that is too long.
			"s=\xff": {"match.s", "malformed"},
			`s=` + strings.Repeat("x", MaxValueBytes+1): {"match.s", "malformed"},
			strings.Repeat("x", MaxNameBytes+1) + `=y`:  {"claim name", "too_large"},
			// A token hash must be 64 lower-case hex digits.
			`token.sha256=abc`:                         {"match.token.sha256", "malformed"},
			`token.sha256=` + strings.Repeat("0F", 32): {"match.token.sha256", "malformed"},
			`token.sha256:=7`:                          {"match.token.sha256", "malformed"},
		} {
			_, err := ParseMatch(text)
			t.Run(text[:min(len(text), 30)], func(t *testing.T) { wantFieldError(t, err, want.field, want.kind) })
		}
	})
}

// A stored shape whose claim names have control characters can still be parsed and defined, although new revocations
// may not have such names. Otherwise the revocations that an earlier release has accepted would be lost.
func TestStoredShapesMayHaveControlCharacters(t *testing.T) {
	s := Shape{Names: []string{"a\x1b"}, Compared: "b\n"}
	b, err := s.AppendBinary(nil)
	if err != nil {
		t.Fatalf("AppendBinary: %v", err)
	}

	if read, err := ParseShape(b); err != nil || read.ID() != s.ID() {
		t.Errorf("ParseShape = %q, %v, want %q", read, err, s)
	}

	// Define the shape at time 0 until second 1. Unbound is the writer that has no quota of shapes.
	if _, err := newTable(t, Policy{}).Define(s, 1, 0, Unbound); err != nil {
		t.Errorf("Define = %v, want no error", err)
	}
}

// Match.UnmarshalJSON refuses anything but an object of at most four distinct, valid names with scalar values. After an
// error the match is unchanged.
func TestMatchUnmarshalRefusesInvalidJSON(t *testing.T) {
	for _, text := range []string{
		`{"a":1.0}`, `{"a":[1]}`, `{"a":{}}`, `{"a":null}`, `{"a":1,"/a":2}`, `{"a":1,"a":2}`,
		`{"a":1,"b":1,"c":1,"d":1,"e":1}`, `[]`, `null`, `"x"`, `{"":1}`, `{"/a~":1}`, `{`,
		`{"header.kid":["k"]}`,
		`{"` + strings.Repeat("x", MaxNameBytes+1) + `":1}`,
		`{"a":"` + strings.Repeat("x", MaxValueBytes+1) + `"}`,
	} {
		m := match(t, "was=here") // the content that a failed call must leave in place
		if err := m.UnmarshalJSON([]byte(text)); !errors.Is(err, ErrInvalid) && !errors.Is(err, ErrDuplicateClaim) {
			t.Errorf("UnmarshalJSON(%.40s) = %v, want ErrInvalid or ErrDuplicateClaim", text, err)
		}
		if v, ok := m.Get("was"); !ok || v != String("here") {
			t.Errorf("after UnmarshalJSON(%.40s) the match is %+v, want it unchanged", text, m)
		}
	}
}

// The keys in the JSON of a match are claim names, not literal member names: "/org/id" is a pointer to a nested member
// of the payload.
func TestMatchUnmarshalReadsKeysAsClaimNames(t *testing.T) {
	for text, payload := range map[string]string{
		`{"/org/id":"x"}`:     `{"org":{"id":"x"}}`,
		`{"/~1org":"x"}`:      `{"/org":"x"}`,
		`{"/header.kid":"x"}`: `{"header.kid":"x"}`,
		`{"/sub":"x"}`:        `{"sub":"x"}`,
		`{"iat":"x"}`:         `{"iat":"x"}`,
	} {
		var m Match
		if err := json.Unmarshal([]byte(text), &m); err != nil {
			t.Fatalf("json.Unmarshal: %v", err)
		}
		if got := claims(t, payload).Lookup(m.Names()[0]); got != String("x") {
			t.Errorf(`Lookup(the name in %s) in %s = %+v, want "x"`, text, payload, got)
		}
	}
}

// drawAnyMatch draws a valid match with awkward names and values of all scalar kinds. If the draw is invalid it calls
// Skip, which makes rapid try again.
func drawAnyMatch(t *rapid.T) Match {
	values := map[string]Value{}
	for range rapid.IntRange(0, MaxMatchClaims).Draw(t, "claims") {
		name, err := CanonicalName(rapid.StringMatching(`/?[a-z,=:"\\/]{1,8}`).Draw(t, "name"))
		if err != nil {
			t.Skip("invalid name")
		}
		values[name] = rapid.OneOf(
			rapid.Map(rapid.String(), String), rapid.Map(rapid.Int64(), Int), rapid.Map(rapid.Bool(), Bool),
		).Draw(t, "value")
	}

	m, err := NewMatch(values)
	if err != nil {
		t.Skip("invalid match")
	}
	return m
}

// Any valid match is unchanged after it has been marshaled to JSON and unmarshaled.
func TestMatchSurvivesJSONRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := drawAnyMatch(t)
		var again Match
		if err := json.Unmarshal(must(json.Marshal(m)), &again); err != nil {
			t.Fatalf("json.Unmarshal: %v", err)
		}
		if !equalMatches(m, again) {
			t.Fatalf("JSON round trip = %+v, want %+v", again, m)
		}
	})
}

// equalMatches reports whether a and b have the same JSON form.
func equalMatches(a, b Match) bool {
	return bytes.Equal(must(json.Marshal(a)), must(json.Marshal(b)))
}

// Revocations that differ in a claim name, a value, its type, the shape, the class or the key have different
// fingerprints, so that one cannot be mistaken for another. The one exception is a block and its unblock.
func TestFingerprintsDiffer(t *testing.T) {
	// Many of these matches would be equal if names and values were simply concatenated.
	texts := []string{
		"", "a=b", "b=a", "a=bc", "ab=c", "a=b,c=d", "a=bc=d", "a-b=c", "a=b-c",
		"iss=x,sub=y", "iss=y,sub=x", "iss=xs,ub=y", "jti=x", "sid=x", "sub=x", "iss=a,jti=x", "iss=b,jti=x",
		"n:=1", "n=1", "n:=true", "n=true", "n:=0", "n:=false", "n=", "n:=256",
		"n=\x01", "n=\x00\x00\x00\x00\x00\x00\x00\x01", "n:=-1", "/org/id=x", "org=x",
	}

	t.Run("different revocations have different fingerprints", func(t *testing.T) {
		// add fails the test if the fingerprint of a revocation equals one that was added before.
		seen := map[Fingerprint]string{}
		add := func(what string, m Match, s Shape, class Class) {
			t.Helper()
			f := testKey.fingerprint(m, s, class)
			if other, ok := seen[f]; ok {
				t.Errorf("%q and %q have the same fingerprint, want different ones", what, other)
			}
			seen[f] = what
		}

		for _, text := range texts {
			m := match(t, text)
			matchOnly := Shape{Names: m.Names()}
			cutoff := Shape{Names: m.Names(), Compared: IAT}
			add(text+" deny", m, matchOnly, ClassDeny)
			add(text+" block", m, matchOnly, ClassBlock)
			add(text+" cutoff", m, cutoff, ClassIssuedBefore)
			add(text+" below", m, Shape{Names: m.Names(), Compared: "ver"}, ClassBelow)
			add(text+" below another", m, Shape{Names: m.Names(), Compared: "version"}, ClassBelow)
			add(text+" unknown class", m, matchOnly, 77) // no Class has this number

			// Exemptions: from a cutoff that matches all tokens, and from one that matches the first claim of m.
			if len(m.claims) > 0 {
				add(text+" keep", m, Shape{Names: m.Names(), Compared: IAT, Keep: true, KeepOf: nil}, ClassKeep)
			}
			if len(m.claims) > 1 {
				add(text+" keep of one", m, Shape{Names: m.Names(), Compared: IAT, Keep: true, KeepOf: m.Names()[:1]},
					ClassKeep)
			}
		}
	})

	// The later of the two must replace the other.
	t.Run("a block shares its fingerprint with its unblock", func(t *testing.T) {
		for _, text := range texts {
			m := match(t, text)
			matchOnly := Shape{Names: m.Names()}
			if testKey.fingerprint(m, matchOnly, ClassUnblock) != testKey.fingerprint(m, matchOnly, ClassBlock) {
				t.Errorf("block and unblock of %q have different fingerprints, want the same", text)
			}
		}
	})

	t.Run("different keys give different fingerprints", func(t *testing.T) {
		m := match(t, "iss=i,sub=u")
		shape := Shape{Names: m.Names()}
		if (Key{1}).fingerprint(m, shape, ClassDeny) == (Key{2}).fingerprint(m, shape, ClassDeny) {
			t.Error("two keys give the same fingerprint, want different ones")
		}
	})

	t.Run("different keys have different ids", func(t *testing.T) {
		if (Key{1}).ID() == (Key{2}).ID() {
			t.Error("two keys have the same ID, want different ones")
		}
	})

	t.Run("the id of a key can be printed", func(t *testing.T) {
		if testKey.ID().String() == "" {
			t.Error("ID().String() is empty, want a text")
		}
	})
}
