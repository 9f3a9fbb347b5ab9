package tagfilter

import (
	"regexp"
	"sync"
)

// format is a pattern for some of the strings of a class.
type format struct {
	class *class
	body  string
}

// These are compiled on first use, like the patterns of the classes.
var (
	// idFormats keep numbers, UUIDs, e-mail addresses and other text apart.
	idFormats = compileLater(
		format{plainString, `[0-9]{1,512}`},
		format{plainString, hexDigit + `{8}-` + uuidPart + uuidPart + uuidPart + hexDigit + `{12}`},
		format{plainString, notAt + `{0,255}@` + plainChar + `{0,256}`},
		// Other text is known by what follows the hex digits at its start, or else by its length.
		format{plainString, hexDigit + `{0,64}[ !#-,./:-?G-\[\]-\x60g-~]` + notAt + `{0,447}|` +
			`(?:` + hexDigit + `{0,7}|` + hexDigit + `{9,64})-` + notAt + `{0,447}|` +
			hexDigit + `{8}-(?:` + notAt + `{0,26}|` + notAt + `{28,503})|[0-9]{0,64}[a-fA-F]` + hexDigit + `{0,447}`},
		format{shortString, `(?:` + anyNotAt + `){0,64}@(?:` + anyChar + `){0,63}`},
		format{shortString, notAt + `{0,64}(?:` + otherChar + `|` + wideChar + `)(?:` + anyNotAt + `){0,63}`},
	)

	// notRefresh does not begin with "ref", in either case.
	notRefresh = compileLater(format{plainString, `[ !#-QS-\[\]-qs-~]` + plainChar + `{0,511}|` +
		`[rR][ !#-DF-\[\]-df-~]` + plainChar + `{0,510}|[rR][eE][ !#-EG-\[\]-eg-~]` + plainChar + `{0,509}`})
)

// compileLater returns a function that finds the format of a hole's value, or else "". No value has two.
func compileLater(formats ...format) func(*Hole) string {
	patterns := sync.OnceValue(func() (list []*regexp.Regexp) {
		for _, f := range formats {
			list = append(list, regexp.MustCompile(`^"(?:`+f.body+`)"$`))
		}
		return list
	})
	return func(h *Hole) string {
		for i, f := range formats {
			if f.class == h.class && patterns()[i].MatchString(latin1(h.text)) {
				return f.body
			}
		}
		return ""
	}
}

// KeepIDFormat makes the pattern match only ids of the example's format. It reports false if it cannot.
func (h *Hole) KeepIDFormat() bool {
	h.format = idFormats(h)
	return h.format != "" || h.Fixed() || h.class != plainString && h.Hashable()
}

// ExcludeRefresh keeps the pattern from matching the type of a refresh token, unless the example begins like one.
func (h *Hole) ExcludeRefresh() { h.format = notRefresh(h) }
