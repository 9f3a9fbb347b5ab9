//go:build !nextversion

package revocation

// writtenFlags are set in all records that this release makes. The build tag nextversion replaces the declarations in
// this file.
const writtenFlags = 0

// denyClass is the class of a plain deny.
func denyClass(Match) Class { return ClassDeny }

// laterDenies reports whether a class that record.go does not list denies every matching token. This release knows no
// such class.
func laterDenies(Class) bool { return false }
