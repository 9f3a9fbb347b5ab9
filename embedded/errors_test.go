package embedded

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/client"
)

// The error of a refused logout names the Config field to set, and not a flag, which an application does not have.
func TestLogoutErrorsNameFields(t *testing.T) {
	t.Parallel()
	n, _ := start(t, singleNodeConfig(t))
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

// withFieldNames replaces the flags that have a field in Config. It leaves other flags, paths and quoted commands
// alone.
func TestFlagsInErrorsBecomeFieldNames(t *testing.T) {
	for text, want := range map[string]string{
		"--issuer: see --join (--user-claim).":        "Issuer: see Join (UserClaim).",
		"raise --issuer-records, or use --issuers":    "raise --issuer-records, or use --issuers",
		"--data-dir: /var/shop--join":                 "DataDir: /var/shop--join",
		"run `revokd journal repair --data-dir /var`": "run `revokd journal repair --data-dir /var`",
	} {
		if got := withFieldNames(errors.New(text)).Error(); got != want {
			t.Errorf("withFieldNames(%q) = %q, want %q", text, got, want)
		}
	}
}
