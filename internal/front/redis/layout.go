package redis

import (
	"bytes"
	"errors"
	"strings"
)

// layout is how keys of one kind are written, part by part between the colons.
type layout struct {
	fields []field
	names  string // the placeholder
}

// The placeholders. That of a set stands for no text, and ends its layout.
const (
	forToken = "{jti}"
	forUser  = "{user}"
	forSet   = "{set}"
)

// field is text, or text around a star or the id.
type field struct {
	before, after string
	open, id      bool
}

func parseLayout(text string) (l layout, err error) {
	ids := 0
	if name, ok := strings.CutSuffix(text, forSet); ok && name != "" {
		text, l.names, ids = name, forSet, 1
	} else if l.names = forToken; strings.Contains(text, forUser) {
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

// match returns the place of the id in a key of this layout.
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
