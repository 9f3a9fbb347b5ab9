package app

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/shared/settings"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// tokenSettings are the flags of a node, or the entries of its issuers file.
type tokenSettings struct {
	DomainConfig
	secrets []string // contents of the files of --jwt-secret-file
	entries string
}

const oneSecret, otherSecret = "0123456789abcdef0123456789abcdef-one", "0123456789abcdef0123456789abcdef-other"

func withSecret(d DomainConfig) tokenSettings {
	return tokenSettings{DomainConfig: d, secrets: []string{oneSecret}}
}

// entry returns an issuers file with the issuer a, whose entry has more fields.
func entry(fields string) tokenSettings {
	return tokenSettings{entries: `{"issuer":"a","jwks_url":"https://a.example/keys"` + fields + `}`}
}

func (s tokenSettings) verifier(t *testing.T) *token.Verifier {
	t.Helper()
	put := func(text string) string {
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	for _, secret := range s.secrets {
		s.SecretFiles = append(s.SecretFiles, put(secret))
	}
	file := ""
	if s.entries != "" {
		file = put(`{"issuers":[` + s.entries + `]}`)
	}
	v, err := newVerifier(&s.DomainConfig, file, "", hclog.NewNullLogger()) // it never runs, so it fetches nothing
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func TestCompareSettings(t *testing.T) {
	t.Parallel()
	const keys, issuers = "the JWT keys (--jwt-secret-file, --jwks-url, --issuers)", "the issuers (--issuer, --issuers)"
	secrets := func(texts ...string) tokenSettings { return tokenSettings{secrets: texts} }
	flags := func(d DomainConfig) tokenSettings { return tokenSettings{DomainConfig: d} }
	plain, b := withSecret(DomainConfig{}), `,{"issuer":"b","jwks_url":"https://b.example/keys"}`
	for _, c := range []struct {
		ours, theirs tokenSettings
		want         string
		digest       bool // only digests show it, so an earlier release raises no alarm
	}{
		{ours: plain, theirs: plain},
		{ours: plain, theirs: withSecret(DomainConfig{UserClaim: "sub", SessionClaim: "sid"})},
		{ours: plain, theirs: secrets("\ufeff" + oneSecret + "\r\n")},
		{ours: secrets(oneSecret, otherSecret), theirs: secrets(otherSecret+"\n", oneSecret)},
		{
			ours:   flags(DomainConfig{Issuer: "https://a.example"}),
			theirs: flags(DomainConfig{Issuer: "https://a.example/"}),
		},
		{ours: entry(`,"audiences":["x","y"]`), theirs: entry(`,"audiences":["y","x"],"max_token_lifetime":"1d"`)},

		{plain, withSecret(DomainConfig{UserClaim: "account"}), "--user-claim", false},
		{plain, withSecret(DomainConfig{SessionClaim: "family"}), "--session-claim", false},
		{plain, withSecret(DomainConfig{TokenLifetime: time.Hour}), "--token-lifetime", false},
		{plain, secrets(otherSecret), keys, true},
		{plain, secrets(oneSecret, otherSecret), keys, true},
		{
			flags(DomainConfig{JWKSURL: "https://a.example"}),
			flags(DomainConfig{JWKSURL: "https://b.example"}), keys, true,
		},
		{
			flags(DomainConfig{Issuer: "https://a.example"}),
			flags(DomainConfig{Issuer: "https://b.example"}), issuers, true,
		},
		{plain, flags(DomainConfig{NoIssuer: true}), issuers, true},
		{entry(""), tokenSettings{entries: entry("").entries + b}, issuers, false},
		{
			entry(""), entry(`,"client_claim":"c","tenant_claim":"t","actor_claim":"x"`),
			"client_claim, tenant_claim, actor_claim", false,
		},
		{entry(""), entry(`,"max_token_lifetime":"2h","skew":"1s"`), "max_token_lifetime, skew", false},
		{entry(""), entry(`,"user_pool":"shop"`), "user_pool", false},
		{entry(""), entry(`,"audiences":"x","leeway":"1s"`), "audiences in --issuers, leeway in --issuers", true},
	} {
		set := func(s tokenSettings) settings.Set {
			v := s.verifier(t)
			return settings.Set{Policy: v.Policy(), Digests: v.Digests([]byte("key"))}
		}
		ours, theirs := set(c.ours), set(c.theirs)
		if got, back := settings.Compare(ours, theirs), settings.Compare(theirs, ours); settings.Names(got) != c.want ||
			settings.Names(back) != c.want {
			t.Errorf("%+v: %+v, and the other way round %+v", c, got, back)
		}
		theirs.Digests = nil
		if got := settings.Compare(ours, theirs); (len(got) == 0) != (c.digest || c.want == "") {
			t.Errorf("%+v, beside an earlier release: %+v", c, got)
		}
	}
}

// Digests are a stored format, and say nothing without their key. The vector was computed with Python's hmac.
func TestDigestVector(t *testing.T) {
	t.Parallel()
	v := entry(`,"audiences":["y","x"]`).verifier(t)
	const want = "751add5e49ab722d6b15974aa2653f17"
	got, other := v.Digests([]byte("key"))["audiences"], v.Digests([]byte("other"))["audiences"]
	if got != want || other == want {
		t.Errorf("%s, and with another key %s", got, other)
	}
}

// runOn starts a single node on a directory, calls do once it is ready, and stops it. It returns the start's error.
// A node without guard is one of an earlier release, which stores no digests.
func runOn(t *testing.T, dir string, s tokenSettings, guard bool, do func(*node.Node)) error {
	t.Helper()
	v := s.verifier(t)
	cfg := node.Config{Name: "n1", Dir: dir, Key: revocation.Key{1}, Policy: s.policy(v)}
	if guard {
		cfg.Digests = v.Digests
	}
	n, err := node.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	for len(n.Ready()) > 0 {
		select {
		case err := <-ended:
			return err
		case <-time.After(time.Millisecond):
		}
	}
	do(n)
	cancel()
	return <-ended
}

func revokeSomething(t *testing.T, n *node.Node) {
	t.Helper()
	m, err := revocation.NewMatch(map[string]revocation.Value{"jti": revocation.String("x")})
	if err == nil {
		_, _, err = n.Write(t.Context(), []revocation.Request{{Match: m}}, node.WriteOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestSettingsOfTheData(t *testing.T) {
	t.Parallel()
	plain, account := withSecret(DomainConfig{}), withSecret(DomainConfig{UserClaim: "account"})
	several := entry(`,"user_claim":"account"},{"issuer":"b","jwks_url":"https://b.example/keys"`)
	for _, c := range []struct {
		name           string
		before, after  tokenSettings
		earlier, blank bool // an earlier release wrote the data; nothing was revoked
		refusal, warns string
	}{
		{name: "same", before: account, after: account},
		{name: "upgrade", before: account, after: account, earlier: true},
		{name: "dropped", before: account, after: plain, refusal: "Set --user-claim to account again, or to sub"},
		{name: "dropped in an upgrade", before: account, after: plain, earlier: true, refusal: "--user-claim"},
		{
			name: "session", before: withSecret(DomainConfig{SessionClaim: "f"}), after: plain,
			refusal: "--session-claim",
		},
		{name: "file", before: entry(`,"tenant_claim":"t"`), after: entry(""), refusal: "tenant_claim of a"},
		{name: "dropped without data", before: account, after: plain, blank: true, warns: "--user-claim"},
		{name: "set without data", before: plain, after: account, blank: true},
		{name: "set", before: plain, after: account, warns: "--user-claim"},
		{name: "on purpose", before: account, after: withSecret(DomainConfig{UserClaim: "sub"}), warns: "--user-claim"},
		{name: "default dropped", before: withSecret(DomainConfig{UserClaim: "sub"}), after: plain},
		{name: "moved to a file", before: account, after: entry(""), refusal: "user_claim of a"},
		{name: "one of several", before: account, after: several, warns: "user_claim"},
		{
			name: "lifetime", before: withSecret(DomainConfig{TokenLifetime: time.Hour}), after: plain,
			warns: "--token-lifetime",
		},
		{name: "longer lifetime", before: withSecret(DomainConfig{TokenLifetime: 200 * 24 * time.Hour}), after: plain},
		{name: "longer lifetime in a file", before: entry(`,"max_token_lifetime":"10y"`), after: entry("")},
		{
			name: "default lifetime stated", before: entry(`,"max_token_lifetime":"7d"`),
			after: entry(`,"max_token_lifetime":"24h"`), warns: "max_token_lifetime",
		},
		{name: "key", before: plain, after: tokenSettings{secrets: []string{otherSecret}}, warns: "--jwt-secret-file"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			err := runOn(t, dir, c.before, !c.earlier, func(n *node.Node) {
				if !c.blank {
					revokeSomething(t, n)
				}
			})
			if err != nil {
				t.Fatal(err)
			}
			var warnings string
			read := func(n *node.Node) { warnings = strings.Join(n.Warnings(), "; ") }
			err = runOn(t, dir, c.after, true, read)
			if (err != nil) != (c.refusal != "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
				t.Fatalf("the start: %v", err)
			}
			if (warnings != "") != (c.warns != "") || !strings.Contains(warnings, c.warns) {
				t.Errorf("warnings: %q", warnings)
			}
			kept := c.after
			switch {
			case c.name == "dropped": // a refused start has changed nothing
				kept = c.before
			case c.name != "key": // the new settings are stored; one case shows that
				return
			}
			if err := runOn(t, dir, kept, true, read); err != nil || warnings != "" {
				t.Errorf("the next start: %v, %q", err, warnings)
			}
		})
	}
}

func TestReloadKeepsClaimNames(t *testing.T) {
	t.Parallel()
	err := runOn(t, t.TempDir(), entry(`,"session_claim":"f"`), true, func(n *node.Node) {
		revokeSomething(t, n)
		err := n.SetPolicy(t.Context(), entry("").verifier(t).Policy())
		if err == nil || !strings.Contains(err.Error(), "session_claim") {
			t.Errorf("without the claim: %v", err)
		}
		if err := n.SetPolicy(t.Context(), entry(`,"session_claim":"sid"`).verifier(t).Policy()); err != nil {
			t.Errorf("with the default spelled out: %v", err)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}
