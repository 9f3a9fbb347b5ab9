package app

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/modetest"
	"github.com/revokd/revokd/internal/testkit/wait"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// With only --jwt-secret-file, a node checks and revokes tokens with any iss or none.
func TestSecretFileAloneAcceptsTokensOfAnyIssuer(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secret.txt")
	if err := os.WriteFile(file, []byte("super-secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := startAgent(t, AgentConfig{
		NodeName: "n1", APIAddr: "127.0.0.1:0", DataDir: t.TempDir(),
		Domain: DomainConfig{SecretFiles: []string{file}},
	})
	service := revokdv1connect.NewRevocationServiceClient(http.DefaultClient, r.url)

	for n, more := range []jwt.MapClaims{
		{},
		{"iss": "https://shop.example/api/login"},
		{"iss": "https://shop.example/api/refresh"},
	} {
		claims := jwt.MapClaims{
			"sub": "1", "jti": fmt.Sprint(n), "iat": time.Now().Unix() - 60,
			"exp": time.Now().Add(30 * 24 * time.Hour).Unix(),
		}
		for name, v := range more {
			claims[name] = v
		}
		raw, err := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte("super-secret"))
		if err != nil {
			t.Fatal(err)
		}
		verdict := func() revokdv1.Verdict {
			res, err := service.Check(t.Context(),
				connect.NewRequest(&revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Token{Token: raw}}))
			if err != nil {
				t.Log(err) // expected while the node is starting
				return 0
			}
			return res.Msg.GetVerdict()
		}

		// The token is active as soon as the node is ready, and revoked after Revoke.
		wait.ForSuccess(t, 30*time.Second, "the token is active", func() error {
			if got := verdict(); got != revokdv1.Verdict_VERDICT_ACTIVE {
				return fmt.Errorf("Check = %s, want VERDICT_ACTIVE", got)
			}
			return nil
		})
		if _, err := service.Revoke(t.Context(), connect.NewRequest(&revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Token{Token: raw}})); err != nil {
			t.Fatal(err)
		}
		if got := verdict(); got != revokdv1.Verdict_VERDICT_REVOKED {
			t.Errorf("Check of a revoked token with the claims %v = %s, want VERDICT_REVOKED", more, got)
		}
	}

	// The node's only complaint is that the test's secret is short.
	res, err := service.Status(t.Context(), connect.NewRequest(&revokdv1.StatusRequest{}))
	if err != nil {
		t.Fatal(err)
	}
	if notes := res.Msg.GetNotes(); len(notes) != 1 || notes[0].GetKind() != "short_secret" {
		t.Errorf("Status has the notes %v, want only short_secret", notes)
	}
}

// Issuer flags that conflict or are unsafe are refused, with an error that says what to do.
func TestConflictingIssuerFlagsAreRefused(t *testing.T) {
	const file = "issuers.json"
	for _, c := range []struct {
		domain      DomainConfig
		issuersFile string
		dev         bool
		wantErr     string // part of the error; empty: valid
	}{
		{domain: DomainConfig{SecretFiles: []string{"a", "b"}}},
		{domain: DomainConfig{Issuer: "https://id.example", TokenLifetime: time.Hour}},
		{domain: DomainConfig{JWKSURL: "https://id.example/keys"}, dev: true},
		{domain: DomainConfig{SecretFiles: []string{"a"}, UserClaim: "/user/id", SessionClaim: "family"}},
		{domain: DomainConfig{UserClaim: "userId"}, issuersFile: file, wantErr: "its own user_claim"},
		{domain: DomainConfig{SessionClaim: "family"}, dev: true, wantErr: "--session-claim: conflict: it needs"},
		{
			domain:  DomainConfig{SecretFiles: []string{"a"}, UserClaim: "userId,sub"},
			wantErr: "the name of one claim",
		},
		{domain: DomainConfig{SecretFiles: []string{"a"}, UserClaim: "/a~"}, wantErr: "RFC 6901"},
		{domain: DomainConfig{SecretFiles: []string{"a"}, SessionClaim: "iss"}, wantErr: "names no session"},
		{domain: DomainConfig{NoIssuer: true, TokenLifetime: time.Hour}},
		{domain: DomainConfig{NoIssuer: true, SecretFiles: []string{"a"}}, wantErr: "remove --no-issuer"},
		{domain: DomainConfig{NoIssuer: true}, issuersFile: file, wantErr: "remove --no-issuer"},
		{domain: DomainConfig{NoIssuer: true}, dev: true, wantErr: "remove --no-issuer"},
		{domain: DomainConfig{}, issuersFile: file},
		{domain: DomainConfig{}, dev: true},
		{domain: DomainConfig{}, wantErr: "--jwt-secret-file, --issuer, --jwks-url or --issuers: missing"},
		{domain: DomainConfig{SecretFiles: []string{"a"}}, issuersFile: file, wantErr: "Add an entry to it"},
		{
			domain:  DomainConfig{SecretFiles: []string{"a"}, Issuer: "https://id.example"},
			wantErr: "use a file with --issuers",
		},
		{domain: DomainConfig{TokenLifetime: time.Hour}, issuersFile: file, wantErr: "max_token_lifetime"},
		{domain: DomainConfig{TokenLifetime: time.Hour}, dev: true, wantErr: "it needs --jwt-secret-file"},
		{domain: DomainConfig{Issuer: "https://id.example", TokenLifetime: 51 * year}, wantErr: "out of range"},
		{
			domain:  DomainConfig{JWKSURL: "https://login.microsoftonline.com/common/discovery/v2.0/keys"},
			wantErr: "Use --issuer",
		},
		{
			domain:  DomainConfig{Issuer: "https://login.microsoftonline.com/common/v2.0"},
			wantErr: "Put the id of your tenant into it",
		},
		{
			domain: DomainConfig{Issuer: "https://login.microsoftonline.com/9188040d-6c67-4c5b-b112-36a304b66dad/v2.0"},
		},
		{
			domain: DomainConfig{
				JWKSURL: "https://www.googleapis.com/service_accounts/v1/jwk/securetoken@system.gserviceaccount.com",
			},
			wantErr: "Use --issuer",
		},
	} {
		err := c.domain.validate(c.issuersFile, c.dev)
		if !isWantedError(err, c.wantErr) {
			t.Errorf("validate() of %+v with --issuers %q = %v, want %q", c.domain, c.issuersFile, err, c.wantErr)
		}
	}
}

// --issuer may be the URL of the discovery document instead of the issuer itself.
func TestIssuerFlagAcceptsDiscoveryURL(t *testing.T) {
	d := DomainConfig{Issuer: "https://id.example/realms/a/.well-known/openid-configuration"}
	if i, ok := d.issuer(); !ok || i.Name != "https://id.example/realms/a" || !i.Discovery {
		t.Errorf("issuer() = %+v, want https://id.example/realms/a with discovery", i)
	}
}

// A single node generates its fingerprint key once, in a file that only its user can read. It never replaces the lost
// key of an existing journal.
func TestFingerprintKeyIsGeneratedOnlyOnce(t *testing.T) {
	dir := t.TempDir()
	first, err := loadOrCreateKey(dir)
	if err != nil || first == (revocation.Key{}) {
		t.Fatalf("loadOrCreateKey() = %v, %v, want a new key", first, err)
	}
	path := filepath.Join(dir, generatedKeyFile)
	if info, err := os.Stat(path); err != nil || !modetest.Has(info, 0o600) {
		t.Errorf("Stat of the key file = %v, %v, want mode 0600", info, err)
	}

	// Later starts and a restore use the same key.
	if err := os.MkdirAll(filepath.Join(dir, journalDir, "x"), 0o700); err != nil {
		t.Fatal(err)
	}
	if again, err := loadOrCreateKey(dir); err != nil || again != first {
		t.Errorf("the second loadOrCreateKey() = %v, %v, want the first key", again, err)
	}
	if forRestore, err := (Data{}).key(dir); err != nil || forRestore != first {
		t.Errorf("Data.key() = %v, %v, want the first key", forRestore, err)
	}

	// The key is lost, but the journal is still there.
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if _, err := loadOrCreateKey(dir); err == nil || !strings.Contains(err.Error(), path) {
		t.Errorf("loadOrCreateKey() with a journal but no key = %v, want an error that names the key file", err)
	}
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Stat of the key file = %v, want it to stay missing", err)
	}
}

// A node with --dev refuses to join a node without --dev, and says why.
func TestDevNodeJoinsOnlyDevNodes(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "secret.txt")
	if err := os.WriteFile(file, []byte("super-secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := startAgent(t, AgentConfig{
		NodeName: "n1", APIAddr: "127.0.0.1:0", DataDir: t.TempDir(),
		Domain: DomainConfig{SecretFiles: []string{file}},
	})

	err := Agent(t.Context(), AgentConfig{
		Dev: true, NodeName: "n2", APIAddr: "127.0.0.1:0", DataDir: t.TempDir(),
		Cluster: joinConfig(r.url),
	})
	if !errors.Is(err, errNotDev) {
		t.Errorf("Agent() = %v, want errNotDev", err)
	}
}
