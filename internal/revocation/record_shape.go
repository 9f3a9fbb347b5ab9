package revocation

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strings"
)

// maxShapeNames is the largest number of claim names in a shape: those of a match, and two more for the token or
// session of an exemption.
const maxShapeNames = MaxMatchClaims + 2

// ShapeID identifies a shape in records. It is the first 64 bits of the SHA-256 of its definition.
type ShapeID uint64

// Shape is the schema of a revocation: the names of the claims in its match, without their values, and the claim that
// its rule compares. For example, all cutoffs for a user of an issuer have the shape {iss,sub}<iat.
//
// Records contain only hashes, so a check needs the shapes to know which claims of a token to hash. It does one lookup
// for each shape in use.
type Shape struct {
	Names    []string // the claim names of the match, sorted
	Compared string   // "iat" for a cutoff or an exemption, the claim of a below rule, or else ""
	KeepOf   []string // for an exemption, the Names of its cutoff, which are a subset of its own; otherwise nil
	Keep     bool     // this is the shape of an exemption: see [ClassKeep]
}

// AppendBinary appends the definition of s, which is stored and sent before the first record that uses it:
//
//	version (1) | flags (1 if Keep, else 0) | Names | Compared | KeepOf
//
// The version and the flags have one byte each. A string is preceded by its length in one byte, and a list by its
// count.
func (s Shape) AppendBinary(b []byte) ([]byte, error) {
	flags := byte(0)
	if s.Keep {
		flags = 1
	}
	b = append(b, 1, flags)
	b = appendNames(b, s.Names)
	b = append(append(b, byte(len(s.Compared))), s.Compared...)
	return appendNames(b, s.KeepOf), nil
}

// appendNames appends a count and then each name with its length.
func appendNames(b []byte, names []string) []byte {
	b = append(b, byte(len(names)))
	for _, n := range names {
		b = append(append(b, byte(len(n))), n...)
	}
	return b
}

// ParseShape decodes a definition. It accepts only the output of AppendBinary for a valid shape. Errors match
// [ErrRecord].
func ParseShape(b []byte) (Shape, error) {
	var s Shape
	if len(b) < 2 || b[0] != 1 || b[1] > 1 {
		return s, ErrRecord
	}
	s.Keep = b[1] == 1

	// readString and readNames consume the start of rest. They return false if it is malformed.
	rest := b[2:]
	readString := func() (string, bool) {
		if len(rest) == 0 || len(rest)-1 < int(rest[0]) {
			return "", false
		}
		end := 1 + int(rest[0])
		t := string(rest[1:end])
		rest = rest[end:]
		return t, true
	}
	readNames := func() ([]string, bool) {
		if len(rest) == 0 || rest[0] > maxShapeNames {
			return nil, false
		}
		n := int(rest[0])
		rest = rest[1:]
		var list []string
		for range n {
			t, ok := readString()
			if !ok {
				return nil, false
			}
			list = append(list, t)
		}
		return list, true
	}

	var namesOK, comparedOK, keepOfOK bool
	s.Names, namesOK = readNames()
	if namesOK {
		s.Compared, comparedOK = readString()
	}
	if comparedOK {
		s.KeepOf, keepOfOK = readNames()
	}
	if !keepOfOK || len(rest) != 0 || !s.valid() {
		return Shape{}, ErrRecord
	}
	return s, nil
}

// valid reports whether the names of s are canonical, sorted and within the limits, and its fields fit together.
func (s Shape) valid() bool {
	ordered := func(names []string) bool {
		for i, n := range names {
			if c, err := CanonicalName(n); err != nil || c != n || i > 0 && names[i-1] >= n {
				return false
			}
		}
		return true
	}
	if !ordered(s.Names) || !ordered(s.KeepOf) {
		return false
	}
	if s.Compared != "" {
		if c, err := CanonicalName(s.Compared); err != nil || c != s.Compared {
			return false
		}
	}

	if !s.Keep {
		return len(s.KeepOf) == 0 && len(s.Names) <= MaxMatchClaims
	}

	// An exemption compares iat like its cutoff, and has all names of the cutoff and at least one more.
	if s.Compared != IAT || len(s.KeepOf) > MaxMatchClaims || len(s.Names) <= len(s.KeepOf) {
		return false
	}
	for _, n := range s.KeepOf {
		if !slices.Contains(s.Names, n) {
			return false
		}
	}
	return true
}

// ID returns the id of s in records.
func (s Shape) ID() ShapeID {
	sum := s.sum("revokd shape\x00")
	return ShapeID(binary.BigEndian.Uint64(sum[:]))
}

// sum returns the SHA-256 of the definition of s. domain separates the hashes that are made for different purposes.
func (s Shape) sum(domain string) [32]byte {
	b, _ := s.AppendBinary([]byte(domain))
	return sha256.Sum256(b)
}

// String returns the shape in a readable form, such as {iss,sub}<iat.
func (s Shape) String() string {
	t := "{" + strings.Join(s.Names, ",") + "}"
	if s.Compared != "" {
		t += "<" + s.Compared
	}
	if s.Keep {
		t += " keep of {" + strings.Join(s.KeepOf, ",") + "}"
	}
	return t
}

// cutoffShape returns the shape of the cutoff that an exemption of shape s belongs to.
func (s Shape) cutoffShape() Shape { return Shape{Names: s.KeepOf, Compared: IAT} }

// allowsClass reports whether records of a class can have shape s. It accepts any shape for the classes of later
// releases.
func (s Shape) allowsClass(c Class) bool {
	switch c {
	case ClassKeep:
		return s.Keep
	case ClassIssuedBefore:
		return !s.Keep && s.Compared == IAT
	case ClassBelow:
		return !s.Keep && s.Compared != "" && s.Compared != IAT
	case ClassDeny, ClassBlock, ClassUnblock:
		return !s.Keep && s.Compared == ""
	}
	return true
}
