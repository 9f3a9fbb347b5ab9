package relay_test

import (
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
)

// A sidecar warns in /readyz and in its log if it sees a token that was issued after its session was revoked. The
// warning names the command that undoes the revocation, and no claim value.
func TestSidecarReportsLateTokens(t *testing.T) {
	t.Parallel()
	s := startSidecar(t, "writer")
	// Revoke a session in the sidecar's replica.
	session, err := revocation.ParseMatch("sid=canary")
	if err == nil {
		_, _, err = s.Node.Write(t.Context(), []revocation.Request{{Match: session}}, node.WriteOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}

	// Check a token that is issued for that session a minute later.
	s.Advance(time.Minute)
	s.Post("Check", `{"token":"`+s.MintJSON(`{"sub":"canary","sid":"canary"}`)+`"}`)
	_, health := s.Get("/readyz")
	for name, text := range map[string]string{"/readyz": health, "the log": s.log.String()} {
		if !strings.Contains(text, "revokd withdraw TOKEN") {
			t.Errorf("%s = %s, want the warning about late tokens", name, text)
		}
		s.NoSecrets(name, text)
	}
}
