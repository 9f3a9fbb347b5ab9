package revocation

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// Reserved claim names refer to data of a token outside its payload. A JSON pointer reaches a payload claim with the
// same name.
const (
	HeaderKID   = "header.kid"   // the key id in the JOSE header
	TokenSHA256 = "token.sha256" // hex SHA-256 of header.payload; signatures have several encodings
)

// CanonicalName checks a claim name and returns its canonical form. A name that begins with "/" is a JSON pointer (RFC
// 6901) through objects. A pointer with one segment becomes the plain name, unless that name is reserved or begins with
// "/". Errors are *FieldError.
func CanonicalName(name string) (string, error) {
	bad := func(kind, limit string) (string, error) {
		return "", &FieldError{Field: "claim name", Kind: kind, ValueKind: "string", Limit: limit}
	}
	switch {
	case name == "":
		return bad("missing", "at least 1 byte")
	case len(name) > MaxNameBytes:
		return bad("too_large", "at most 128 bytes")
	case !utf8.ValidString(name):
		return bad("malformed", "valid UTF-8")
	case name[0] != '/':
		return name, nil
	}
	segments := strings.Split(name[1:], "/")
	if len(segments) > MaxDepth {
		return bad("too_large", "at most 8 segments")
	}
	for _, s := range segments {
		for i := 0; i < len(s); i++ {
			if s[i] == '~' && (i+1 == len(s) || s[i+1] != '0' && s[i+1] != '1') {
				return bad("malformed", "~ only as ~0 or ~1 (RFC 6901)")
			}
		}
	}
	if len(segments) == 1 {
		plain := unescapePointer.Replace(segments[0])
		if plain != "" && plainName(plain) == plain {
			return plain, nil
		}
	}
	return name, nil
}

// writtenName is [CanonicalName] for new revocations. It also refuses control characters, because terminals and logs
// show these names. Names that are stored already are accepted with them.
func writtenName(name string) (string, error) {
	if canonical, err := CanonicalName(name); err != nil || !strings.ContainsFunc(name, unicode.IsControl) {
		return canonical, err
	}
	return "", &FieldError{Field: "claim name", Kind: "malformed", ValueKind: "string", Limit: "no control characters"}
}

// NodeClaim reports whether name is a reserved claim that only nodes write, such as token.times. For revokd's own
// packages only.
func NodeClaim(name string) bool {
	return name == tokenTimes || name == tokenMaybe || name == tokenNoKID || name == tokenFamily ||
		name == tokenNoUser || name == tokenGiven
}

// plainName returns the canonical name of a payload claim at the top level.
func plainName(key string) string {
	if key != "" && key[0] != '/' && key != HeaderKID && key != TokenSHA256 && !NodeClaim(key) {
		return key
	}
	return "/" + escapePointer.Replace(key)
}

// pointerName returns the canonical name of member key in the object named parent.
func pointerName(parent, key string) string {
	if parent == "" {
		return plainName(key)
	}
	if parent[0] != '/' {
		parent = "/" + escapePointer.Replace(parent)
	}
	return parent + "/" + escapePointer.Replace(key)
}

var (
	escapePointer   = strings.NewReplacer("~", "~0", "/", "~1")
	unescapePointer = strings.NewReplacer("~1", "/", "~0", "~")
)

// claimName is a canonical name, prepared so that a check can find the claim without allocating.
type claimName struct {
	name  string
	known int8        // index in Claims.known, or -1
	index bool        // a segment of the JSON pointer begins with a digit, so it may select an element
	above []claimName // for a JSON pointer: its ancestors, innermost first
}

func newClaimName(name string) claimName {
	n := claimName{name: name, known: int8(knownIndex(name))}
	if name != "" && name[0] == '/' {
		for i := strings.LastIndexByte(name, '/'); i > 0; i = strings.LastIndexByte(name[:i], '/') {
			n.index = n.index || i+1 < len(name) && digits(name[i+1:i+2])
			if parent, err := CanonicalName(name[:i]); err == nil {
				n.above = append(n.above, claimName{name: parent, known: int8(knownIndex(parent))})
			}
		}
	}
	return n
}

func newClaimNames(names []string) []claimName {
	list := make([]claimName, len(names))
	for i, n := range names {
		list[i] = newClaimName(n)
	}
	return list
}
