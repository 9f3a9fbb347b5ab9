package app

import (
	"cmp"

	"github.com/revokd/revokd/internal/shared/health"
)

// notesOf returns the notes that the status shows for the sources, each after its kind.
func notesOf(sources ...health.Source) (notes string) {
	for _, c := range health.Gather(sources...) {
		notes += cmp.Or(c.Note, c.Name) + ": " + c.Line(c.Private()) + "\n"
	}
	return notes
}
