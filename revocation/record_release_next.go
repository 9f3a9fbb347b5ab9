//go:build nextversion

package revocation

// This file imitates a later release for upgrade tests. That release sets one more flag in every record. It has one
// more class, which denies every matching token and joins like an unknown class. A plain deny gets that class if its
// match has the claim next_version. Earlier releases answer Unknown for such tokens.

const writtenFlags = 1 << 15

const classNext Class = 7

func denyClass(m Match) Class {
	if _, ok := m.Get("next_version"); ok {
		return classNext
	}
	return ClassDeny
}

func laterDenies(c Class) bool { return c == classNext }
