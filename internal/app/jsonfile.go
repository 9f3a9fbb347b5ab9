package app

import (
	"fmt"
	"strings"

	"github.com/tailscale/hujson"

	"github.com/revokd/revokd/internal/shared/textfile"
)

// readJSON is like [textfile.Read], for JSON that people edit. It replaces comments and trailing commas with spaces.
func readJSON(path string, limit int64) ([]byte, error) {
	b, err := textfile.Read(path, limit)
	if err != nil {
		return nil, err
	}
	b, err = hujson.Standardize(append(b, '\n')) // a comment in the last line needs its line ending too
	if err != nil {
		cause, _, _ := strings.Cut(err.Error(), ": invalid literal") // the literal follows, and may be a key
		return nil, fmt.Errorf("%s: malformed: %s: want JSON, with straight quotes", path,
			strings.TrimPrefix(cause, "hujson: "))
	}
	return b, nil
}
