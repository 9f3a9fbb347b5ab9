package client

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/revokd/revokd/revocation"
)

// A token without iat and exp stays Unknown however often it is checked. The error therefore also matches ErrRefused,
// and one warning in the log says what would help. A merely stale replica gives only ErrUnknown.
func TestPermanentUnknownMatchesErrRefused(t *testing.T) {
	t.Parallel()
	s, log := newServer(t, "127.0.0.1:0"), new(logBuffer)
	c := openReady(t, Config{Addrs: []string{s.addr}, Slog: slog.New(slog.NewTextHandler(log, nil))})
	token, err := revocation.ParseClaims([]byte(`{"iss":"i","sub":"canary"}`))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}

	for range 2 {
		if err := c.Allow(token); !errors.Is(err, ErrUnknown) || !errors.Is(err, ErrRefused) {
			t.Errorf("Allow of a token without times = %v, want ErrUnknown and ErrRefused", err)
		}
	}
	text := log.String()
	if strings.Count(text, "tokens cannot be checked") != 1 || !strings.Contains(text, "iat") ||
		strings.Contains(text, "canary") {
		t.Errorf("the log is %q, want one warning that names iat and no value", text)
	}

	stale := c.Decide(revocation.Verdict{Status: revocation.Unknown, Cause: revocation.CauseStale})
	if !errors.Is(stale, ErrUnknown) || errors.Is(stale, ErrRefused) {
		t.Errorf("Decide of a stale verdict = %v, want only ErrUnknown", stale)
	}
}
