package access

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
)

// Extend returns the text of a credentials file in which a bearer token expires at until, or nil if the file does not
// have the token. It changes only that value, so comments and layout survive. Errors match [ErrFile].
func Extend(text []byte, token string, until, now time.Time) ([]byte, error) {
	if _, err := Parse(text, now); err != nil {
		return nil, err
	}

	// Decode the file again, this time with the position of each expiry.
	var in struct {
		Tokens []struct {
			SHA256  string    `yaml:"sha256"`
			Expires yaml.Node `yaml:"expires"`
		} `yaml:"tokens"`
	}
	_ = yaml.Unmarshal(text, &in) // cannot fail, because Parse has accepted the text

	hash := sha256.Sum256([]byte(token))
	for _, e := range in.Tokens {
		if !strings.EqualFold(e.SHA256, hex.EncodeToString(hash[:])) {
			continue
		}

		// Replace the value in the text. One with a YAML anchor is left alone, because other entries may share it.
		old := e.Expires
		lines := slices.Collect(strings.Lines(string(text)))
		if i := old.Line - 1; old.Kind == yaml.ScalarNode && old.Anchor == "" && i < len(lines) {
			line := []rune(lines[i])
			at := min(old.Column-1, len(line))
			lines[i] = string(line[:at]) + strings.Replace(string(line[at:]), old.Value, until.Format(time.RFC3339), 1)
		}
		extended := []byte(strings.Join(lines, ""))

		// Make sure that the edit has had the intended effect.
		known, err := Parse(extended, now)
		if err != nil {
			return nil, err
		}
		if c, ok := known.Token(token, now); !ok || !c.Expires.Equal(until) {
			return nil, fmt.Errorf("%w: line %d: expires is not a plain value: change it by hand", ErrFile, old.Line)
		}
		return extended, nil
	}
	return nil, nil
}
