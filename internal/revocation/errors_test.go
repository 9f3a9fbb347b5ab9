package revocation_test

import (
	"testing"

	"github.com/revokd/revokd/internal/revocation"
)

// The text of a FieldError includes the ValueKind, unless that is empty or only repeats the Kind.
func TestFieldErrorOmitsRedundantValueKind(t *testing.T) {
	for valueKind, want := range map[string]string{
		"":        "sub: missing: an id",
		"missing": "sub: missing: an id",
		"string":  "sub: missing (string): an id",
	} {
		err := &revocation.FieldError{Field: "sub", Kind: "missing", ValueKind: valueKind, Limit: "an id"}
		if got := err.Error(); got != want {
			t.Errorf("Error() with ValueKind %q = %q, want %q", valueKind, got, want)
		}
	}
}
