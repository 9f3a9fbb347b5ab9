package denylist

import (
	"bytes"
	"errors"
	"strings"
)

// layout is a parsed --redis-key pattern, such as revoked:*:{jti}, split into segments at its colons.
type layout struct {
	segments    []segment
	placeholder string // the pattern's placeholder: tokenPlaceholder, userPlaceholder or setPlaceholder
}

// The placeholders of layouts. {set} matches no characters, and must come last.
const (
	tokenPlaceholder = "{jti}"
	userPlaceholder  = "{user}"
	setPlaceholder   = "{set}"
)

// segment is the part of a layout between two colons. If wildcard is false, it matches only prefix. Otherwise it
// matches prefix, any non-empty text, and suffix. If isID is true, that text is the id.
type segment struct {
	prefix, suffix string
	wildcard, isID bool
}

// parseLayout parses a value of --redis-key.
func parseLayout(text string) (l layout, err error) {
	ids := 0
	l.placeholder = tokenPlaceholder
	if name, ok := strings.CutSuffix(text, setPlaceholder); ok && name != "" {
		text = name
		l.placeholder = setPlaceholder
		ids = 1
	} else if strings.Contains(text, userPlaceholder) {
		l.placeholder = userPlaceholder
	}

	for part := range strings.SplitSeq(text, ":") {
		f := segment{prefix: part}
		if before, after, ok := strings.Cut(part, l.placeholder); ok {
			f = segment{prefix: before, suffix: after, wildcard: true, isID: true}
			ids++
		} else if before, after, ok := strings.Cut(part, "*"); ok {
			f = segment{prefix: before, suffix: after, wildcard: true}
		}
		if strings.ContainsAny(f.prefix+f.suffix, "*{}") {
			ids = 0
			break
		}
		l.segments = append(l.segments, f)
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
	for i, f := range l.segments {
		end := len(key)
		if colon := bytes.IndexByte(key[at:], ':'); colon >= 0 {
			end = at + colon
		}
		if last := i == len(l.segments)-1; last != (end == len(key)) {
			return 0, 0, false
		}

		part := key[at:end]
		switch {
		case !f.wildcard:
			if string(part) != f.prefix {
				return 0, 0, false
			}
		case len(part) <= len(f.prefix)+len(f.suffix) || string(part[:len(f.prefix)]) != f.prefix ||
			string(part[len(part)-len(f.suffix):]) != f.suffix:
			return 0, 0, false
		case f.isID:
			from, to = at+len(f.prefix), end-len(f.suffix)
		}
		at = end + 1
	}
	return from, to, true
}
