package app

import (
	"cmp"
	"strings"

	"github.com/revokd/revokd/internal/shared/health"
)

// isWantedError reports whether err is an error that contains want. An empty want means that err must be nil.
func isWantedError(err error, want string) bool {
	if want == "" {
		return err == nil
	}
	return err != nil && strings.Contains(err.Error(), want)
}

// isWantedWarning reports whether warnings contains want. An empty want means that there must be no warnings.
func isWantedWarning(warnings, want string) bool {
	if want == "" {
		return warnings == ""
	}
	return strings.Contains(warnings, want)
}

// notesOf returns the notes that the status shows for the sources, each after its kind.
func notesOf(sources ...health.Source) (notes string) {
	for _, c := range health.Gather(sources...) {
		notes += cmp.Or(c.Note, c.Name) + ": " + c.Line(c.Private()) + "\n"
	}
	return notes
}
