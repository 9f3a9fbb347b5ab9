package denylist

import (
	"bytes"
	"errors"
	"strings"
)

// layout is a parsed key pattern, such as revoked:*:{jti}, with one field for each segment between colons.
type layout struct {
	fields []field
	names  string // the pattern's placeholder: forToken, forUser or forSet
}

// The placeholders of layouts. {set} matches no characters, and must come last.
const (
	forToken = "{jti}"
	forUser  = "{user}"
	forSet   = "{set}"
)

// field is one segment of a layout. If open is false, it matches only the text f.before. Otherwise it matches f.before,
// any non-empty text, and f.after. If id is true, that text is the id.
type field struct {
	before, after string
	open, id      bool
}

// parseLayout parses a value of --redis-key.
func parseLayout(text string) (l layout, err error) {
	ids := 0
	l.names = forToken
	if name, ok := strings.CutSuffix(text, forSet); ok && name != "" {
		text, l.names, ids = name, forSet, 1
	} else if strings.Contains(text, forUser) {
		l.names = forUser
	}

	for part := range strings.SplitSeq(text, ":") {
		f := field{before: part}
		if before, after, ok := strings.Cut(part, l.names); ok {
			f = field{before: before, after: after, open: true, id: true}
			ids++
		} else if before, after, ok := strings.Cut(part, "*"); ok {
			f = field{before: before, after: after, open: true}
		}
		if strings.ContainsAny(f.before+f.after, "*{}") {
			ids = 0
			break
		}
		l.fields = append(l.fields, f)
	}

	if ids != 1 {
		return l, errors.New("malformed: the layout of a key has {jti} or {user} once, in the place of the id, or ends " +
			"with {set}. It may have a star between two colons, such as revoked:*:{jti}")
	}
	return l, nil
}

// match reports whether a key has this layout, and returns the position of the id.
func (l *layout) match(key []byte) (from, to int, ok bool) {
	at := 0
	for i, f := range l.fields {
		end := len(key)
		if colon := bytes.IndexByte(key[at:], ':'); colon >= 0 {
			end = at + colon
		}
		if last := i == len(l.fields)-1; last != (end == len(key)) {
			return 0, 0, false
		}

		part := key[at:end]
		switch {
		case !f.open:
			if string(part) != f.before {
				return 0, 0, false
			}
		case len(part) <= len(f.before)+len(f.after) || string(part[:len(f.before)]) != f.before || string(part[len(part)-len(f.after):]) != f.after:
			return 0, 0, false
		case f.id:
			from, to = at+len(f.before), end-len(f.after)
		}
		at = end + 1
	}
	return from, to, true
}
