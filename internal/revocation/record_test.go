package revocation

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// ParseRecord returns exactly the record that AppendBinary has encoded if it is valid, and otherwise an error and a
// zero record. Bytes before and after the record do not matter.
func TestValidRecordsSurviveEncoding(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := Record{
			Fingerprint: Fingerprint{rapid.Uint64().Draw(t, "hi"), rapid.Uint64().Draw(t, "lo")},
			Value:       rapid.Int64().Draw(t, "value"),
			Shape:       ShapeID(rapid.Uint64().Draw(t, "shape")),
			ExpiresAt:   rapid.Uint32().Draw(t, "expires"),
			Class:       Class(rapid.Byte().Draw(t, "class")),
			Reason:      Reason(rapid.Byte().Draw(t, "reason")),
			Flags:       rapid.Uint16().Draw(t, "flags"),
		}

		b, err := r.AppendBinary([]byte("before"))
		if err != nil {
			t.Fatalf("AppendBinary: %v", err)
		}
		if len(b) != len("before")+RecordSize || !bytes.HasPrefix(b, []byte("before")) {
			t.Fatalf("AppendBinary(before) = %q, want before and %d more bytes", b, RecordSize)
		}

		got, err := ParseRecord(append(b[len("before"):], "behind"...))
		valid := r.validate() == nil
		if valid != (err == nil) {
			t.Fatalf("ParseRecord(%+v) error = %v, want an error: %v", r, err, !valid)
		}
		if valid && got != r {
			t.Fatalf("ParseRecord = %+v, want %+v", got, r)
		}
		if !valid && got != (Record{}) {
			t.Fatalf("ParseRecord(invalid %+v) = %+v, want a zero record", r, got)
		}
	})
}

// encodeChangedDeny returns the encoding of a valid deny record to which change has been applied.
func encodeChangedDeny(change func(*Record)) []byte {
	r := Record{Fingerprint: Fingerprint{1, 2}, Value: t0, Shape: 3, ExpiresAt: 4, Class: ClassDeny}
	change(&r)
	return must(r.AppendBinary(nil))
}

// ParseRecord refuses short input and fields that are out of range.
func TestParseRecordRefusesMalformedRecords(t *testing.T) {
	for name, b := range map[string][]byte{
		"empty input":            nil,
		"one byte short":         encodeChangedDeny(func(*Record) {})[:RecordSize-1],
		"class 0":                encodeChangedDeny(func(r *Record) { r.Class = 0 }),
		"ExpiresAt 0":            encodeChangedDeny(func(r *Record) { r.ExpiresAt = 0 }),
		"ExpiresAt too large":    encodeChangedDeny(func(r *Record) { r.ExpiresAt = maxExpiresAt + 1 }),
		"a time before 1970":     encodeChangedDeny(func(r *Record) { r.Value = -1 }),
		"a time in microseconds": encodeChangedDeny(func(r *Record) { r.Value = t0 * 1000 }),
	} {
		if _, err := ParseRecord(b); !errors.Is(err, ErrRecord) {
			t.Errorf("ParseRecord(%s) = %v, want ErrRecord", name, err)
		}
	}
}

// ParseRecord accepts every well-formed record. That includes extreme values, and the unknown classes, reasons and
// flags that a later release may write.
func TestParseRecordAcceptsUnusualRecords(t *testing.T) {
	for name, b := range map[string][]byte{
		"a valid deny":          encodeChangedDeny(func(*Record) {}),
		"the largest ExpiresAt": encodeChangedDeny(func(r *Record) { r.ExpiresAt = maxExpiresAt }),
		"the lowest threshold":  encodeChangedDeny(func(r *Record) { r.Class, r.Value = ClassBelow, -1<<63 }),
		"unknown class":         encodeChangedDeny(func(r *Record) { r.Class, r.Value = 200, -1 }),
		"unknown reason, flag":  encodeChangedDeny(func(r *Record) { r.Reason, r.Flags = 255, 1<<15 }),
	} {
		if _, err := ParseRecord(b); err != nil {
			t.Errorf("ParseRecord(%s) = %v, want no error", name, err)
		}
	}
}

// drawShape draws a valid shape, which may be that of an exemption.
func drawShape(t *rapid.T) Shape {
	name := rapid.SampledFrom([]string{
		"iss", "sub", "jti", "/a/b", "header.kid", "x", strings.Repeat("n", MaxNameBytes),
	})
	names := rapid.SliceOfNDistinct(name, 0, MaxMatchClaims, rapid.ID[string]).Draw(t, "names")
	slices.Sort(names)
	s := Shape{Names: names, Compared: rapid.SampledFrom([]string{"", IAT, "ver"}).Draw(t, "compared")}
	if rapid.Bool().Draw(t, "keep") && len(names) > 0 {
		s.Keep, s.Compared = true, IAT
		s.KeepOf = slices.Clone(names[:rapid.IntRange(0, len(names)-1).Draw(t, "keep of")])
	}
	return s
}

// ParseShape returns the shape that AppendBinary has encoded.
func TestShapesSurviveEncoding(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a := drawShape(t)
		def := must(a.AppendBinary(nil))
		got, err := ParseShape(def)
		if err != nil {
			t.Fatalf("ParseShape(%s): %v", a, err)
		}
		if !bytes.Equal(must(got.AppendBinary(nil)), def) || got.String() != a.String() {
			t.Fatalf("ParseShape = %s, want %s", got, a)
		}
	})
}

// Two shapes have the same id exactly if they are equal. Records name their shape only by that id.
func TestOnlyEqualShapesHaveTheSameID(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a, b := drawShape(t), drawShape(t)
		if same := a.String() == b.String(); same != (a.ID() == b.ID()) {
			t.Fatalf("ID(%s) = %x and ID(%s) = %x, want equal ids: %v", a, a.ID(), b, b.ID(), same)
		}
	})
}

// ParseShape refuses definitions that are truncated, of a later version, or describe an invalid shape.
func TestParseShapeRefusesMalformedDefinitions(t *testing.T) {
	// The raw bytes are: version, flags, the count of Names and each name after its length, the length of Compared, and
	// the count of KeepOf. The shortest valid definition is {1, 0, 0, 0, 0}.
	def := func(s Shape) []byte { return must(s.AppendBinary(nil)) }
	for name, b := range map[string][]byte{
		"empty input":        nil,
		"unknown version":    {2, 0, 0, 0, 0},
		"unknown flag":       {1, 2, 0, 0, 0},
		"one byte short":     {1, 0, 0, 0},
		"one byte too many":  {1, 0, 0, 0, 0, 0},
		"255 names":          {1, 0, 255},
		"truncated name":     {1, 0, 1, 255, 'x'},
		"name of 255 bytes":  append([]byte{1, 0, 1, 255}, make([]byte, 300)...), // 1 + 255 overflows a byte
		"names out of order": def(Shape{Names: []string{"b", "a"}}),
		"a name twice":       def(Shape{Names: []string{"a", "a"}}),
		"name not canonical": def(Shape{Names: []string{"/a"}}),
		"empty name":         def(Shape{Names: []string{""}}),
		"five names":         def(Shape{Names: []string{"a", "b", "c", "d", "e"}}),
		"malformed Compared": def(Shape{Compared: "/~"}),

		// An exemption (Keep) must compare iat, and have all names of its cutoff (KeepOf) and one more.
		"no extra name":       def(Shape{Names: []string{"a"}, Keep: true, KeepOf: []string{"a"}, Compared: IAT}),
		"KeepOf not in Names": def(Shape{Names: []string{"a", "b"}, Keep: true, KeepOf: []string{"c"}, Compared: IAT}),
		"Keep without iat":    def(Shape{Names: []string{"a"}, Keep: true, Compared: "ver"}),
		"KeepOf without Keep": def(Shape{Names: []string{"a", "b"}, KeepOf: []string{"a"}, Compared: IAT}),
	} {
		if _, err := ParseShape(b); !errors.Is(err, ErrRecord) {
			t.Errorf("ParseShape(%s) = %v, want ErrRecord", name, err)
		}
	}
}

// Table.Define refuses an invalid shape, here one whose names are not sorted.
func TestDefineRefusesAnInvalidShape(t *testing.T) {
	unsorted := Shape{Names: []string{"b", "a"}}
	if _, err := newTable(t, Policy{}).Define(unsorted, 1, 0, Unbound); !errors.Is(err, ErrRecord) {
		t.Errorf("Define(names out of order) = %v, want ErrRecord", err)
	}
}

// Each name of a reason parses to the reason that prints as that name.
func TestReasonNamesRoundTrip(t *testing.T) {
	for i, name := range Reasons() {
		r, err := ParseReason(name)
		if err != nil || r != Reason(i) {
			t.Errorf("ParseReason(%q) = %d, %v, want %d", name, r, err, i)
		}
		if r.String() != name {
			t.Errorf("Reason(%d).String() = %q, want %q", r, r, name)
		}
	}
}

// A caller may omit the reason: the empty name parses as ReasonUnspecified.
func TestEmptyReasonMeansUnspecified(t *testing.T) {
	if r, err := ParseReason(""); r != ReasonUnspecified || err != nil {
		t.Errorf("ParseReason of an empty name = %v, %v, want unspecified", r, err)
	}
}

// A name that is not in the list of reasons is refused with a FieldError.
func TestParseReasonRefusesAnUnknownName(t *testing.T) {
	_, err := ParseReason("because")
	wantFieldError(t, err, "reason", "malformed")
}

// A reason that only a later release knows prints as its number.
func TestUnknownReasonPrintsAsItsNumber(t *testing.T) {
	if got := Reason(99).String(); got != "reason 99" {
		t.Errorf("Reason(99).String() = %q, want %q", got, "reason 99")
	}
}

// The numbers of classes keep their meaning, because they are stored on disk and sent to other releases.
func TestClassNumbersNeverChange(t *testing.T) {
	for class, name := range map[Class]string{
		1: "deny", 2: "issued_before", 3: "below", 4: "block", 5: "unblock", 6: "keep", 7: "class 7",
	} {
		if class.String() != name {
			t.Errorf("Class(%d).String() = %q, want %q", class, class, name)
		}
	}
}

// The numbers of reasons keep their meaning, because they are stored on disk and sent to other releases. The index in
// the list is the number.
func TestReasonNumbersNeverChange(t *testing.T) {
	for reason, name := range []string{
		"unspecified", "logout", "password-changed", "user-deleted", "user-suspended", "token-reused",
		"credential-stolen", "client-disabled", "tenant-disabled", "key-compromised", "issuer-compromised",
		"privileges-changed", "administrative", "reinstated",
	} {
		if Reason(reason).String() != name {
			t.Errorf("Reason(%d).String() = %q, want %q", reason, Reason(reason), name)
		}
	}
}
