package node

import "github.com/revokd/revokd/revocation"

// WithNotes returns the result with these notes. It is for a result that another process has reported.
func (r Result) WithNotes(notes []revocation.Note) Result {
	r.notes = &notes
	return r
}
