package revocation

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/testkit/alloctest"
)

// The fuzz targets in this file give arbitrary input to the parsers of the package. A parser must either refuse it with
// one of its documented errors or return a valid result, and may allocate only in proportion to the input.

// wantBoundedAllocation fails the test if fn allocates more memory than is allowed for n bytes of input.
func wantBoundedAllocation(t *testing.T, n int, fn func()) {
	t.Helper()
	// The limit is 4096 bytes plus 100 for each byte of input. The worst input is a claim of six bytes: it takes 48
	// bytes in memory and up to 128 more for its name as a JSON pointer, and slices grow by doubling.
	alloctest.AtMost(t, 4096+100*n, fn)
}

// ParseClaims agrees with encoding/json on any input, and the actors that it returns are consistent.
func FuzzParseClaims(f *testing.F) {
	for _, seed := range []string{
		`{}`,
		`{"iss":"i","sub":"u","jti":"1","iat":1735689600,"exp":1735693200.5,` +
			`"aud":["a",1,true,null],"o":{"p":{"q":-1}}}`,
		`{"a":1,"\u0061":2}`,
		`{"a":"\ud83d\ude00\ud800"}`,
		`{"a":[[{"a":1,"a":2}]]}`,
		`{"a":1e5,"b":-0,"c":01}`,
		"{\"a\":\"\xff\"}",
		`{"` + strings.Repeat("x", 120) + `":{"a":1,"b":2,"c":{"d":[1,2,3]}}}`,
		strings.Repeat(`{"a":`, 10),
		`{"header.kid":1,"/a":2,"":3}`,
		`{"sub":"u",` + actClaim("a", "b", "c") + `}`,
		`{` + actClaim(agentNames(MaxActors+9)...) + `}`,
		`{"act":["a",{"sub":["b"],"act":["c",[{"iss":"i","client_id":1}]]},true],"x":{"act":{"act":1}}}`,
	} {
		f.Add([]byte(seed))
	}

	f.Fuzz(func(t *testing.T, b []byte) {
		if err := compareWithEncodingJSON(b); err != nil {
			t.Fatalf("compareWithEncodingJSON: %v", err)
		}

		// Each actor takes 700 bytes of memory. At 100 bytes for each byte of input, it counts as 7 more bytes.
		var c *Claims
		wantBoundedAllocation(t, min(len(b), MaxPayloadBytes)+7*MaxActors, func() { c, _ = ParseClaims(b) })
		if c == nil {
			return
		}
		checkActors(t, c)
	})
}

// checkActors checks what must hold for the actors of any token: there are at most MaxActors, the most recent one comes
// first, and any claim of an actor can be read and takes precedence over that of the token.
func checkActors(t *testing.T, c *Claims) {
	t.Helper()
	actors := c.actors()
	if len(actors) > MaxActors {
		t.Fatalf("the token has %d actors, want at most %d", len(actors), MaxActors)
	}
	if latest, ok := c.Lookup("/act/sub").AsString(); ok && latest != "" {
		if len(actors) == 0 {
			t.Fatalf("the token has no actors, want %q", latest)
		}
		if got := actors[0].known[placeUser].s; got != latest {
			t.Fatalf("the first actor is %q, want %q", got, latest)
		}
	}

	for _, name := range []string{"iss", "sub", "client_id", "sid", "aud", "ver", "/o/id", tokenTimes} {
		n := newClaimName(name)
		for _, a := range append([]*Claims{c}, actors...) {
			if v := a.value(&n); v.kind == KindArray {
				_ = a.elements(v) // must not panic
			}
			if own := a.ownValue(&n); own.kind != KindMissing && own != *a.value(&n) {
				t.Fatalf("value(%q) = %+v, want the actor's own value %+v", name, *a.value(&n), own)
			}
		}
	}
}

// ParseMatch returns either a valid match, or an empty one with a FieldError.
func FuzzParseMatch(f *testing.F) {
	for _, seed := range []string{
		``, `sub=u`, `iss=https://i,jti:=7`, `a=\,\\\x,b:=true`, `a=1,b=2,c=3,d=4,e=5`,
		`=`, `/a/b=c`, `token.sha256=00`, `a:=1.5`, "a=\xff", `a=1,a=1`,
	} {
		f.Add(seed)
	}

	f.Fuzz(func(t *testing.T, text string) {
		var m Match
		var err error
		wantBoundedAllocation(t, len(text), func() { m, err = ParseMatch(text) })
		if err != nil {
			var field *FieldError
			if !errors.As(err, &field) || len(m.claims) != 0 {
				t.Fatalf("ParseMatch = %+v, %v, want an empty match and a FieldError", m, err)
			}
			return
		}
		checkMatch(t, m)
	})
}

// checkMatch checks what must hold for any match: it survives a round trip through JSON with the same fingerprint, and
// its shape survives the binary encoding.
func checkMatch(t *testing.T, m Match) {
	t.Helper()
	var again Match
	if err := json.Unmarshal(must(json.Marshal(m)), &again); err != nil || !equalMatches(m, again) {
		t.Fatalf("JSON round trip = %+v, %v, want %+v", again, err, m)
	}
	s := Shape{Names: m.Names()}
	if got, err := ParseShape(must(s.AppendBinary(nil))); err != nil || got.String() != s.String() {
		t.Fatalf("ParseShape(AppendBinary) = %s, %v, want %s", got, err, s)
	}
	if testKey.fingerprint(m, s, ClassDeny) != testKey.fingerprint(again, s, ClassDeny) {
		t.Fatalf("the fingerprint of %+v changes in a JSON round trip, want it unchanged", m)
	}
}

// Match.UnmarshalJSON either fails with a documented error, or returns a valid match for valid JSON.
func FuzzMatchJSON(f *testing.F) {
	for _, seed := range []string{
		`{}`, `{"sub":"u","n":1,"b":false}`, `{"/a/b":"x","/~1":1}`, `{"a":null}`, `{"a":[1]}`,
		`{"a":1,"/a":1}`, `{"header.kid":"k","/header.kid":"p"}`, `{"a":1.0}`, `[]`, `{"a":1,"a":1}`, `{"\ud800":1}`,
	} {
		f.Add([]byte(seed))
	}

	f.Fuzz(func(t *testing.T, b []byte) {
		var m Match
		var err error
		wantBoundedAllocation(t, 2*min(len(b), MaxPayloadBytes), func() { m = Match{}; err = m.UnmarshalJSON(b) })
		if err != nil {
			if !errors.Is(err, ErrInvalid) && !errors.Is(err, ErrDuplicateClaim) {
				t.Fatalf("UnmarshalJSON = %v, want ErrInvalid or ErrDuplicateClaim", err)
			}
			return
		}

		if !json.Valid(b) {
			t.Fatalf("UnmarshalJSON(invalid JSON) = %+v, want an error", m)
		}
		if len(m.claims) > MaxMatchClaims {
			t.Fatalf("UnmarshalJSON = %+v, want at most %d claims", m, MaxMatchClaims)
		}
		checkMatch(t, m)
	})
}

// ParseRecord either fails with ErrRecord, or returns a record that encodes to the same bytes and that a join with
// itself does not change.
func FuzzParseRecord(f *testing.F) {
	record := Record{Fingerprint: Fingerprint{1, 2}, Value: t0, Shape: 3, ExpiresAt: 4, Class: ClassDeny}
	good := must(record.AppendBinary(nil))
	f.Add(good)
	f.Add(good[:RecordSize-1]) // too short
	f.Add(append(good, 0))     // with a trailing byte
	f.Add(make([]byte, RecordSize))
	f.Add(bytes.Repeat([]byte{0xff}, RecordSize))

	f.Fuzz(func(t *testing.T, b []byte) {
		var r Record
		var err error
		wantBoundedAllocation(t, 0, func() { r, err = ParseRecord(b) })
		if err != nil {
			if !errors.Is(err, ErrRecord) || r != (Record{}) {
				t.Fatalf("ParseRecord = %+v, %v, want the zero Record and ErrRecord", r, err)
			}
			return
		}

		if got := must(r.AppendBinary(nil)); !bytes.Equal(got, b[:RecordSize]) {
			t.Fatalf("AppendBinary(ParseRecord) = %x, want %x", got, b[:RecordSize])
		}
		if got := Join(r, r); got != r {
			t.Fatalf("Join(r, r) = %+v, want r = %+v", got, r)
		}
	})
}

// ParsePolicy either fails with ErrInvalid, or returns a policy that survives a round trip through JSON.
func FuzzParsePolicy(f *testing.F) {
	for _, p := range []Policy{
		{},
		modelTestPolicy,
		{Issuers: map[string]Settings{"a": {Earlier: []Limit{{IssuedBefore: t0, MaxTokenLifetime: 1}}}}},
	} {
		f.Add(must(json.Marshal(p)))
	}
	for _, seed := range []string{
		``,
		`[]`,
		`{"Ceiling":-1}`,
		`{"Issuers":{"a":{"SessionClaim":"/"}}}`,
		`{"Default":{"MaxTokenLifetime":1}}`,
		`{"Issuers":{"a":{},"a":{},"b":null}}`,
	} {
		f.Add([]byte(seed))
	}

	f.Fuzz(func(t *testing.T, b []byte) {
		var p Policy
		var err error
		// Allow twice the usual memory: an issuer takes only seven bytes of input, but a hundred bytes in each of two
		// maps.
		wantBoundedAllocation(t, 2*len(b), func() { p, err = ParsePolicy(b) })
		if err != nil {
			if !errors.Is(err, ErrInvalid) || !reflect.DeepEqual(p, Policy{}) {
				t.Fatalf("ParsePolicy = %+v, %v, want the zero Policy and ErrInvalid", p, err)
			}
			return
		}

		if again, err := ParsePolicy(must(json.Marshal(p))); err != nil || !reflect.DeepEqual(again, p) {
			t.Fatalf("JSON round trip = %+v, %v, want %+v", again, err, p)
		}
	})
}

// ParseShape either fails with ErrRecord, or returns a valid shape that encodes to the same bytes.
func FuzzParseShape(f *testing.F) {
	for _, s := range []Shape{
		{},
		{Names: []string{"iss", "sub"}, Compared: IAT},
		{Names: []string{"/a/b"}},
		{Names: []string{"iss", "jti", "sub"}, Compared: IAT, Keep: true, KeepOf: []string{"iss", "sub"}},
	} {
		f.Add(must(s.AppendBinary(nil)))
	}
	// Malformed encodings.
	f.Add([]byte{1, 0, 255, 255})
	f.Add([]byte{2, 0, 0, 0, 0})
	f.Add(append([]byte{1, 0, 1, 255}, make([]byte, 300)...))

	f.Fuzz(func(t *testing.T, b []byte) {
		var s Shape
		var err error
		wantBoundedAllocation(t, len(b), func() { s, err = ParseShape(b) })
		if err != nil {
			if !errors.Is(err, ErrRecord) || len(s.Names) > 0 || s.Keep {
				t.Fatalf("ParseShape = %+v, %v, want an empty Shape and ErrRecord", s, err)
			}
			return
		}

		if got := must(s.AppendBinary(nil)); !bytes.Equal(got, b) {
			t.Fatalf("AppendBinary(ParseShape) = %x, want %x", got, b)
		}
		if !s.valid() {
			t.Fatalf("ParseShape = %s, which is not valid, want an error", s)
		}
	})
}
