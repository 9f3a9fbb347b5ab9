package app

import (
	"strings"
	"testing"
)

// An empty list in the issuers file is refused, because it would accept more tokens than a list of one.
func TestEmptyListsOfIssuerAreRefused(t *testing.T) {
	for _, name := range []string{"algorithms", "types", "audiences"} {
		text := `{"issuers":[{"issuer":"https://id.example","discovery":true,"` + name + `":[]}]}`
		if _, err := parseIssuers([]byte(text), "f"); err == nil || !strings.Contains(err.Error(), name+": missing") {
			t.Errorf("parseIssuers(%s) = %v, want that %s is missing", text, err, name)
		}
	}
}
