package client_test

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// A token that was issued well after its session was revoked suggests that the issuer reuses session ids. The token is
// refused, and one warning, without claim values, says how to withdraw the rule.
func TestTokenIssuedLongAfterSessionLogoutIsLoggedOnce(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s, log := rig.NewServer(t, rig.AnyPort), new(logtest.Buffer)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}, Slog: slog.New(slog.NewTextHandler(log, nil))})
		if _, err := c.Revoke(t.Context(), Match{"iss": "i", "sid": "canary"}); err != nil {
			t.Fatalf("Revoke: %v", err)
		}

		// after is the token's iat in seconds from the revocation, and lines is the total of warnings by then. A
		// token of 5 s later may come from a refresh that raced with the logout, and causes no warning.
		for _, step := range []struct{ after, lines int64 }{{-60, 0}, {5, 0}, {30, 1}, {40, 1}} {
			iat := time.Now().Unix() + step.after
			payload := fmt.Appendf(nil, `{"iss":"i","sid":"canary","iat":%d,"exp":%d}`, iat, iat+600)
			token, err := revocation.ParseClaims(payload)
			if err != nil {
				t.Fatalf("revocation.ParseClaims: %v", err)
			}
			if err := c.AllowContext(t.Context(), token); !errors.Is(err, ErrRevoked) {
				t.Errorf("AllowContext of a token from %d s after the logout = %v, want ErrRevoked", step.after, err)
			}
			text := log.String()
			if int64(strings.Count(text, "revokd withdraw TOKEN")) != step.lines || strings.Contains(text, "canary") {
				t.Errorf("after a token from %d s the log is %q, want %d warnings without values",
					step.after, text, step.lines)
			}
		}
	})
}
