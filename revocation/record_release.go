//go:build !nextversion

package revocation

// writtenFlags are set in all records that this release makes. Upgrade tests replace the declarations in this file with
// those in record_release_next.go, by the build tag nextversion.
const writtenFlags = 0

// denyClass returns the class with which a plain deny of a match is written.
func denyClass(Match) Class { return ClassDeny }

// laterDenies reports whether a class that record.go does not list denies every matching token. This release knows no
// such class.
func laterDenies(Class) bool { return false }
