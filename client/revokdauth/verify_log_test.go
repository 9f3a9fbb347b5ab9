package revokdauth_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/revokdtest"
)

// If the secret verifies none of many tokens, that is logged once, without the secret. A service that has configured no
// logger gets the line in slog's default log.
func TestWrongSecretIsLogged(t *testing.T) {
	defer slog.SetDefault(slog.Default())
	var log bytes.Buffer
	slog.SetDefault(slog.New(slog.NewTextHandler(&log, nil)))

	synctest.Test(t, func(t *testing.T) {
		// The wrong secret has a stray quote. 50 rounds exceed the threshold for the report.
		c := protections["http"](revokdtest.New(t).Client, revokdauth.Config{Secret: []byte(`CANARY"`)})
		for range 50 {
			c.expect(t, "a token of the right secret", signed(jwt.SigningMethodHS256, []byte("right"), ""), 401)
		}
	})
	if got := log.String(); strings.Count(got, "verified none") != 1 || strings.Contains(got, "CANARY") {
		t.Errorf("slog's default log has %q, want one report without the secret", got)
	}
}
