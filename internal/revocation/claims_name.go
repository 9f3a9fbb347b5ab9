package revocation

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// These reserved claim names refer to data of a token outside its payload. To name a payload claim that is called the
// same, use a JSON pointer, such as /header.kid.
const (
	HeaderKID   = "header.kid"   // the key id in the JOSE header
	TokenSHA256 = "token.sha256" // hex SHA-256 of header.payload, without the signature, whose encoding can vary
)

// CanonicalName checks a claim name and returns its canonical form. A name that begins with "/" is a JSON pointer (RFC
// 6901) through objects. A pointer with one segment becomes the plain name, unless that name is reserved or begins with
// "/". Errors are *FieldError.
func CanonicalName(name string) (string, error) {
	refuse := func(kind, limit string) (string, error) {
		return "", &FieldError{Field: "claim name", Kind: kind, ValueKind: "string", Limit: limit}
	}

	switch {
	case name == "":
		return refuse("missing", "at least 1 byte")
	case len(name) > MaxNameBytes:
		return refuse("too_large", "at most 128 bytes")
	case !utf8.ValidString(name):
		return refuse("malformed", "valid UTF-8")
	case name[0] != '/':
		return name, nil
	}

	segments := strings.Split(name[1:], "/")
	if len(segments) > MaxDepth {
		return refuse("too_large", "at most 8 segments")
	}
	for _, s := range segments {
		for i := 0; i < len(s); i++ {
			if s[i] == '~' && (i+1 == len(s) || s[i+1] != '0' && s[i+1] != '1') {
				return refuse("malformed", "~ only as ~0 or ~1 (RFC 6901)")
			}
		}
	}

	// "/sub" and "sub" name the same claim.
	if len(segments) == 1 {
		key := unescapePointer.Replace(segments[0])
		if key != "" && topLevelClaimName(key) == key {
			return key, nil
		}
	}
	return name, nil
}

// canonicalNameForWrite is [CanonicalName] for new revocations. It also refuses control characters, because terminals
// and logs show these names. Names that are already stored may contain them.
func canonicalNameForWrite(name string) (string, error) {
	if canonical, err := CanonicalName(name); err != nil || !strings.ContainsFunc(name, unicode.IsControl) {
		return canonical, err
	}
	return "", &FieldError{Field: "claim name", Kind: "malformed", ValueKind: "string", Limit: "no control characters"}
}

// NodeClaim reports whether name is one of the reserved claims that revokd computes itself, such as token.times. Only
// nodes may write revocations that name them.
func NodeClaim(name string) bool {
	return name == tokenTimes || name == tokenAmbiguousTimes || name == tokenNoKID || name == tokenFamily ||
		name == tokenNoUser || name == tokenNoSession || name == tokenGivenInput
}

// topLevelClaimName returns the canonical name of the member key of the payload. That is key itself, or a JSON pointer
// if key is empty, begins with a slash or is a reserved name.
func topLevelClaimName(key string) string {
	if key != "" && key[0] != '/' && key != HeaderKID && key != TokenSHA256 && !NodeClaim(key) {
		return key
	}
	return "/" + escapePointer.Replace(key)
}

// memberClaimName returns the canonical name of the member key of the object named parent. The parent "" is the
// payload.
func memberClaimName(parent, key string) string {
	if parent == "" {
		return topLevelClaimName(key)
	}
	if parent[0] != '/' {
		parent = "/" + escapePointer.Replace(parent)
	}
	return parent + "/" + escapePointer.Replace(key)
}

// These replacers escape and unescape one segment of a JSON pointer (RFC 6901).
var (
	escapePointer   = strings.NewReplacer("~", "~0", "/", "~1")
	unescapePointer = strings.NewReplacer("~1", "/", "~0", "~")
)

// claimName is a canonical name, prepared so that a check can find the claim without allocating.
type claimName struct {
	name          string
	place         int8        // index in Claims.known, or -1 if the claim has no place there
	mayIndexArray bool        // a segment of the JSON pointer begins with a digit, like the index in /roles/0
	ancestors     []claimName // for a JSON pointer: the claims that enclose it, innermost first
}

// newClaimName prepares a canonical name for lookups.
func newClaimName(name string) claimName {
	n := claimName{name: name, place: int8(knownIndex(name))}
	if name != "" && name[0] == '/' {
		for i := strings.LastIndexByte(name, '/'); i > 0; i = strings.LastIndexByte(name[:i], '/') {
			n.mayIndexArray = n.mayIndexArray || i+1 < len(name) && allDigits(name[i+1:i+2])
			if parent, err := CanonicalName(name[:i]); err == nil {
				n.ancestors = append(n.ancestors, claimName{name: parent, place: int8(knownIndex(parent))})
			}
		}
	}
	return n
}

// newClaimNames calls [newClaimName] for each name.
func newClaimNames(names []string) []claimName {
	list := make([]claimName, len(names))
	for i, n := range names {
		list[i] = newClaimName(n)
	}
	return list
}
