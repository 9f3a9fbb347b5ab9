package docs

import (
	"strings"
	"testing"
)

// What a change adds to the manual, it takes out elsewhere.
func TestManualIsShort(t *testing.T) {
	words := 0
	for _, page := range pages(t) {
		if !strings.HasPrefix(page, "docs/contributing/") {
			words += len(strings.Fields(readPage(t, page)))
		}
	}
	if words > 62_000 {
		t.Errorf("the manual has %d words, want at most 62000", words)
	}
}

// A new way in which a revoked token is accepted needs a fix rather than an entry.
func TestOtherWaysAreFew(t *testing.T) {
	const heading = "## Other ways in which a revoked token is accepted\n"
	_, ways, _ := strings.Cut(readPage(t, "docs/reference/guarantee-details.md"), heading)
	if n := strings.Count(ways, "\n- "); n == 0 || n > 30 {
		t.Errorf("%q has %d entries, want 1 to 30", heading, n)
	}
}
