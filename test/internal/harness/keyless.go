//go:build unix

package harness

import (
	"strings"
	"testing"
)

// WithAndWithoutKey runs a journey twice, as subtests: on nodes that have the application's signing key, and on nodes
// with --no-issuer. The two runs overlap if the journey calls t.Parallel.
func WithAndWithoutKey(t *testing.T, journey func(t *testing.T, keyless bool)) {
	t.Helper()
	t.Run("with a key", func(t *testing.T) { journey(t, false) })
	t.Run("without a key", func(t *testing.T) { journey(t, true) })
}

// Rewrite replaces pairs of old and new strings in a page or a program, one pair after the other. It ends the test if
// an old string does not occur, because the test would otherwise run the text as it was, and pass.
func Rewrite(t *testing.T, text string, oldnew ...string) string {
	t.Helper()
	for i := 0; i < len(oldnew); i += 2 {
		if !strings.Contains(text, oldnew[i]) {
			t.Fatalf("there is no %q to replace by %q in:\n%s", oldnew[i], oldnew[i+1], text)
		}
		text = strings.ReplaceAll(text, oldnew[i], oldnew[i+1])
	}
	return text
}

// NoKey is part of the error with which a node without a key refuses a token that is not marked as verified. A node
// that has a wrong key gives another error.
const NoKey = "no key to verify"

// ExpectNoKey fails the test unless a node has refused revokd check for lack of a key. The command, which has given
// code and out, must have had a valid token and no --verified.
func ExpectNoKey(t *testing.T, node string, code int, out string) {
	t.Helper()
	if code != 1 || !strings.Contains(out, NoKey) {
		t.Errorf("check without --verified at %s: exit code %d: %s; want 1 and %q", node, code, out, NoKey)
	}
}
