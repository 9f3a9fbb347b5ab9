package redis

import (
	"bytes"
	"fmt"
	"strings"
)

// layout is how keys of one kind are written, part by part between the colons.
type layout []field

// field is text, or text around a star or the id.
type field struct {
	before, after string
	open, id      bool
}

func parseLayout(text string) (layout, error) {
	var l layout
	ids := 0
	for part := range strings.SplitSeq(text, ":") {
		f := field{before: part}
		if before, after, ok := strings.Cut(part, placeholder); ok {
			f = field{before: before, after: after, open: true, id: true}
			ids++
		} else if before, after, ok := strings.Cut(part, "*"); ok {
			f = field{before: before, after: after, open: true}
		}
		if strings.ContainsAny(f.before+f.after, "*{}") {
			ids = 0
			break
		}
		l = append(l, f)
	}
	if ids != 1 {
		return nil, fmt.Errorf("malformed: the layout of a key has %s once, in the place of the id, and may have a star between two colons, such as revoked:*:%s", placeholder, placeholder)
	}
	return l, nil
}

// match returns the place of the id in a key of this layout.
func (l layout) match(key []byte) (from, to int, ok bool) {
	at := 0
	for i, f := range l {
		end := len(key)
		if colon := bytes.IndexByte(key[at:], ':'); colon >= 0 {
			end = at + colon
		}
		if last := i == len(l)-1; last != (end == len(key)) {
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
