package revocation

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
)

// ParseObject agrees with ParseClaims about the claims and with encoding/json about the object.
func FuzzParseObject(f *testing.F) {
	var wide strings.Builder // more members than fit into the parser's pooled memory
	for i := range 100 {
		fmt.Fprintf(&wide, `"n%d":[%[1]d,{}],`, i)
	}
	for _, seed := range []string{
		`{}`, `[]`, `{"a":1,"\u0061":2}`, `{"a":1,"A":2,"":null,"t":true,"f":false}`,
		`{"a":[],"b":{},"c":[[],[{}],null]}`,
		`{"a":"\ud83d\ude00\n\/"}`, `{"a":"` + strings.Repeat("x", 600) + `"}`, `{"a":[1e999]}`, `{"a":1e-999}`,
		`{"a":9007199254740993,"b":-0,"c":9223372036854775807,"d":123456789012345678901234567890,"e":1.5E+3}`,
		`{"iss":"i","exp":1735693200.5,"aud":["a",1],"o":{"p":{"q":-1},"r":[{"s":[2]}]},"z":0}`,
		`{"sub":"u",` + actClaim("a", "b", "c") + `,"x":1}`, `{` + wide.String() + `"z":1}`,
	} {
		f.Add([]byte(seed))
	}

	f.Fuzz(func(t *testing.T, b []byte) {
		c, o, err := ParseObject(b)

		// A second call reuses the parser's pooled memory, which must not change the first result.
		_, _, _ = ParseObject([]byte(`{"other":"token","with":["the same scratch"]}`))
		want, wantErr := ParseClaims(b)
		if !reflect.DeepEqual(c, want) || fmt.Sprint(err) != fmt.Sprint(wantErr) {
			t.Fatalf("ParseObject = %+v, %v, want %+v, %v as from ParseClaims", c, err, want, wantErr)
		}
		if err != nil {
			return
		}

		var m map[string]any
		if err := json.Unmarshal(b, &m); (err != nil) != (o == nil) {
			t.Fatalf("ParseObject = %v, json.Unmarshal = %v, want a nil Object exactly if that fails", o, err)
		}
		if o != nil && !reflect.DeepEqual(o.Map(), m) {
			t.Fatalf("Map() = %#v, want %#v", o.Map(), m)
		}
		if o != nil && !o.Equal(m) {
			t.Fatalf("Equal(%#v) = false, want true", m)
		}
	})
}

// Object.Equal is false for a map that differs in one value, type, name or element, at any depth.
func TestObjectEqualDetectsEveryChange(t *testing.T) {
	const text = `{"s":"x","n":1,"b":true,"z":null,"o":{"l":["a",{}]},"e":[]}`
	_, o, err := ParseObject([]byte(text))
	if err != nil {
		t.Fatalf("ParseObject: %v", err)
	}

	// Each case replaces the first occurrence of from in text.
	for _, change := range []struct{ from, to string }{
		{`"x"`, `"y"`},
		{`1`, `2`},
		{`1`, `"1"`},
		{`true`, `false`},
		{`true`, `[]`},
		{`null`, `{}`},
		{`"z"`, `"y"`},
		{`"z":null,`, ``},
		{`"a"`, `"b"`},
		{`"a",`, ``},
		{`{}`, `null`},
		{`{}`, `{"a":1}`},
		{`[]`, `null`},
	} {
		var m map[string]any
		changed := strings.Replace(text, change.from, change.to, 1)
		if err := json.Unmarshal([]byte(changed), &m); err != nil {
			t.Errorf("json.Unmarshal(%s): %v", changed, err)
		} else if o.Equal(m) {
			t.Errorf("Equal(%s) = true, want false", changed)
		}
	}
}

// A copy behaves like claims that were parsed again. Although it shares memory with the original, a change to it
// affects neither the original nor another copy.
func TestCopyIsIndependentOfOriginal(t *testing.T) {
	text := []byte(`{"sub":"u","aud":["a","b","c"],"b":1,"d":2,"f":3,"iat":5,"act":{"sub":"agent","roles":["r"]}}`)
	parse := func() *Claims {
		c, err := ParseClaims(text)
		if err != nil {
			t.Fatalf("ParseClaims: %v", err)
		}
		return c
	}

	for name, change := range map[string]func(*Claims, string){
		"a known claim": func(c *Claims, v string) { _ = c.Set("sub", String(v)) },
		"another claim": func(c *Claims, v string) { _ = c.Set("d", String(v)) },
		"a new claim":   func(c *Claims, v string) { _ = c.Set("a", String(v)) },
		"a list":        func(c *Claims, v string) { _ = c.SetStrings("aud", v) },
		"the actors":    func(c *Claims, v string) { _ = c.SetStrings("act", v) },
		"a time":        func(c *Claims, v string) { c.SetIssuedAt(int64(len(v)) * 1000) },
		"the key":       func(c *Claims, v string) { c.SetHeaderKID(v) },
	} {
		// Make the same change to a copy and to freshly parsed claims, and a different change to a second copy.
		original, want := parse(), parse()
		got := original.Copy()
		change(got, "mine")
		change(want, "mine")
		change(original.Copy(), "of somebody else")

		got.othersShared = false // the only field in which a copy may differ
		if !reflect.DeepEqual(got, want) {
			t.Errorf("after changing %s, the copy = %+v, want %+v", name, got, want)
		}
		if !reflect.DeepEqual(original, parse()) {
			t.Errorf("after changing %s in copies, the original = %+v, want it unchanged", name, original)
		}
	}
}
