//go:build nextversion

package revocation

// This file imitates a later release for upgrade tests. That release sets one more flag in every record. It has one
// more class, which denies every matching token and joins like an unknown class. A plain deny gets that class if its
// match has the claim next_version. Earlier releases answer Unknown for such tokens.

// writtenFlags has a flag that no real release knows.
const writtenFlags = 1 << 15

// classNext is a class that no real release knows.
const classNext Class = 7

// denyClass returns the class with which a plain deny of m is written.
func denyClass(m Match) Class {
	if _, ok := m.Get("next_version"); ok {
		return classNext
	}
	return ClassDeny
}

// isNewDenyClass reports whether a class that was added after [ClassKeep] denies every matching token.
func isNewDenyClass(c Class) bool { return c == classNext }
