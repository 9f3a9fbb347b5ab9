package settings

import (
	"strings"
	"unicode"
)

// Fold returns a name in lower case, without spaces and invisible characters. Two names that differ only in those may
// be meant to be the same.
func Fold(name string) string {
	space := func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) }
	return strings.ToLower(strings.Join(strings.FieldsFunc(name, space), ""))
}
