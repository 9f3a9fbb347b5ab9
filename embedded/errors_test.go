package embedded

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/client"
)

// The application has no flags to set, so the advice of its node must name fields.
func TestLogoutErrorsNameFields(t *testing.T) {
	t.Parallel()
	n, _ := start(t, alone(t))
	now := time.Now().Unix()
	for field, claims := range map[string]jwt.MapClaims{
		"UserClaim":     {"jti": "no user", "iat": now, "exp": now + 600},
		"TokenLifetime": {"sub": "no iat", "exp": now + 600},
	} {
		raw, _ := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString(jwtSecret) // HMAC cannot fail
		_, err := n.LogoutEverywhere(t.Context(), raw)
		if !errors.Is(err, client.ErrRefused) || !strings.Contains(err.Error(), field) ||
			strings.Contains(err.Error(), "--") {
			t.Errorf("LogoutEverywhere of %v = %v, want ErrRefused with %s and no flag", claims, err, field)
		}
	}
}

func TestWithFields(t *testing.T) {
	for text, want := range map[string]string{
		"--issuer: see --join (--user-claim).":        "Issuer: see Join (UserClaim).",
		"raise --issuer-records, or use --issuers":    "raise --issuer-records, or use --issuers",
		"--data-dir: /var/shop--join":                 "DataDir: /var/shop--join",
		"run `revokd journal repair --data-dir /var`": "run `revokd journal repair --data-dir /var`",
	} {
		if got := withFieldNames(errors.New(text)).Error(); got != want {
			t.Errorf("withFields(%q) = %q, want %q", text, got, want)
		}
	}
}
