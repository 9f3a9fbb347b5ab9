package revocation_test

import (
	"testing"

	"github.com/revokd/revokd/revocation"
)

func TestFieldErrorText(t *testing.T) {
	for valueKind, want := range map[string]string{
		"":        "sub: missing: an id",
		"missing": "sub: missing: an id",
		"string":  "sub: missing (string): an id",
	} {
		err := &revocation.FieldError{Field: "sub", Kind: "missing", ValueKind: valueKind, Limit: "an id"}
		if got := err.Error(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
