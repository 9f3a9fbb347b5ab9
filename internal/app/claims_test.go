package app

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/revocation"
)

// A write that names a user and a session matches the claims of --user-claim and --session-claim.
func TestClaimFlagsSelectUserAndSessionClaims(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secret.txt")
	if err := os.WriteFile(file, []byte("super-secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	domain := DomainConfig{SecretFiles: []string{file}, UserClaim: "userId", SessionClaim: "family"}
	v, err := newVerifier(&domain, "", "", hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	policy := v.Policy()
	if err := policy.Validate(); err != nil {
		t.Fatal(err)
	}

	place, err := policy.Find(revocation.Who{User: revocation.Int(42), Session: revocation.String("f")})
	user, _ := place.Match.Get("userId")
	session, _ := place.Match.Get("family")
	if err != nil || user != revocation.Int(42) || session != revocation.String("f") {
		t.Errorf("Find() matches the claims %v with error %v, want userId=42 and family=f", place.Match.Names(), err)
	}
}
