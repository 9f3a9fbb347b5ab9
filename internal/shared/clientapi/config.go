package clientapi

import "slices"

// ExactlyOne reports whether exactly one of its arguments is true. Configurations use it for settings that exclude each
// other, such as the sources of a key.
func ExactlyOne(set ...bool) bool {
	first := slices.Index(set, true)
	return first >= 0 && !slices.Contains(set[first+1:], true)
}
