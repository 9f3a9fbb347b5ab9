//go:build !nextversion

package revocation

// writtenFlags are the bits of Record.Flags that this release sets in every record: none. The declarations in this file
// exist so that upgrade tests can imitate a later release. The build tag nextversion replaces them with those in
// record_release_next.go.
const writtenFlags = 0

// denyClass returns the class with which a deny of a match is written. Only the imitated later release has a choice.
func denyClass(Match) Class { return ClassDeny }

// isNewDenyClass reports whether a class that was added after [ClassKeep] denies every matching token. This release has
// no such class; the later one that upgrade tests imitate has.
func isNewDenyClass(Class) bool { return false }
