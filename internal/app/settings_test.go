package app

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/shared/settings"
	"github.com/revokd/revokd/internal/token"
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

// issuerEntry returns the settings of an issuers file with the issuer "a". fields is JSON that is appended to its
// entry.
func issuerEntry(fields string) tokenSettings {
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

// Comparing the token settings of two nodes names the flags that differ, and ignores equivalent spellings. Nodes
// exchange some settings in the clear (the policy), and others, such as keys, only as hashes (the digests).
func TestCompareNamesDifferingSettings(t *testing.T) {
	t.Parallel()
	const keys, issuers = "the JWT keys (--jwt-secret-file, --jwks-url, --issuers)", "the issuers (--issuer, --issuers)"
	secrets := func(texts ...string) tokenSettings { return tokenSettings{secrets: texts} }
	flags := func(d DomainConfig) tokenSettings { return tokenSettings{DomainConfig: d} }
	plain := withSecret(DomainConfig{})
	b := `,{"issuer":"b","jwks_url":"https://b.example/keys"}`
	for _, c := range []struct {
		ours, theirs  tokenSettings
		want          string // the names of the differences
		onlyInDigests bool   // the difference shows only in the digests
	}{
		{ours: plain, theirs: plain},
		{ours: plain, theirs: withSecret(DomainConfig{UserClaim: "sub", SessionClaim: "sid"})},
		{ours: plain, theirs: secrets("\ufeff" + oneSecret + "\r\n")},
		{ours: secrets(oneSecret, otherSecret), theirs: secrets(otherSecret+"\n", oneSecret)},
		{
			ours:   flags(DomainConfig{Issuer: "https://a.example"}),
			theirs: flags(DomainConfig{Issuer: "https://a.example/"}),
		},
		{
			ours:   issuerEntry(`,"audiences":["x","y"]`),
			theirs: issuerEntry(`,"audiences":["y","x"],"max_token_lifetime":"1d"`),
		},

		{ours: plain, theirs: withSecret(DomainConfig{UserClaim: "account"}), want: "--user-claim"},
		{ours: plain, theirs: withSecret(DomainConfig{SessionClaim: "family"}), want: "--session-claim"},
		{ours: plain, theirs: withSecret(DomainConfig{TokenLifetime: time.Hour}), want: "--token-lifetime"},
		{ours: plain, theirs: secrets(otherSecret), want: keys, onlyInDigests: true},
		{ours: plain, theirs: secrets(oneSecret, otherSecret), want: keys, onlyInDigests: true},
		{
			ours:   flags(DomainConfig{JWKSURL: "https://a.example"}),
			theirs: flags(DomainConfig{JWKSURL: "https://b.example"}), want: keys, onlyInDigests: true,
		},
		{
			ours:   flags(DomainConfig{Issuer: "https://a.example"}),
			theirs: flags(DomainConfig{Issuer: "https://b.example"}), want: issuers, onlyInDigests: true,
		},
		{ours: plain, theirs: flags(DomainConfig{NoIssuer: true}), want: issuers, onlyInDigests: true},
		{ours: issuerEntry(""), theirs: tokenSettings{entries: issuerEntry("").entries + b}, want: issuers},
		{
			ours: issuerEntry(""), theirs: issuerEntry(`,"client_claim":"c","tenant_claim":"t","actor_claim":"x"`),
			want: "client_claim, tenant_claim, actor_claim",
		},
		{
			ours: issuerEntry(""), theirs: issuerEntry(`,"max_token_lifetime":"2h","skew":"1s"`),
			want: "max_token_lifetime, skew",
		},
		{ours: issuerEntry(""), theirs: issuerEntry(`,"user_pool":"shop"`), want: "user_pool"},
		{
			ours: issuerEntry(""), theirs: issuerEntry(`,"audiences":"x","leeway":"1s"`),
			want: "audiences in --issuers, leeway in --issuers", onlyInDigests: true,
		},
	} {
		set := func(s tokenSettings) settings.Set {
			v := s.verifier(t)
			return settings.Set{Policy: v.Policy(), Digests: v.Digests([]byte("key"))}
		}
		ours, theirs := set(c.ours), set(c.theirs)
		if got, back := settings.Compare(ours, theirs), settings.Compare(theirs, ours); settings.Names(got) != c.want ||
			settings.Names(back) != c.want {
			t.Errorf("Compare() of %+v = %+v, and reversed %+v, want %q", c, got, back, c.want)
		}

		// An old data directory has no digests, which must not count as a difference.
		theirs.Digests = nil
		wantEqual := c.onlyInDigests || c.want == ""
		if got := settings.Compare(ours, theirs); (len(got) == 0) != wantEqual {
			t.Errorf("Compare() of %+v without their digests = %+v, want only differences of the policy", c, got)
		}
	}
}

// The digest of a setting never changes, because nodes store it, and it depends on the key. The vector was computed
// with Python's hmac.
func TestSettingDigestIsStableAndKeyed(t *testing.T) {
	t.Parallel()
	v := issuerEntry(`,"audiences":["y","x"]`).verifier(t)
	const want = "751add5e49ab722d6b15974aa2653f17"
	got := v.Digests([]byte("key"))["audiences"]
	other := v.Digests([]byte("other"))["audiences"]
	if got != want || other == want {
		t.Errorf("Digests() = %s, and %s with another key, want %s only for the first", got, other, want)
	}
}

// runNodeIn starts a single node on a directory, calls do once it is ready, and stops it. It returns the start's error.
// If withDigests is false, the node stores no digests, like an earlier release.
func runNodeIn(t *testing.T, dir string, s tokenSettings, withDigests bool, do func(*node.Node)) error {
	t.Helper()
	v := s.verifier(t)
	cfg := node.Config{Name: "n1", Dir: dir, Key: revocation.Key{1}, Policy: s.policy(v)}
	if withDigests {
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

// A restarted node compares its token settings with those of its data. It refuses to start if a claim name was dropped
// although it has revocations, and warns of other changes that matter.
func TestRestartRefusesOrWarnsOfChangedSettings(t *testing.T) {
	t.Parallel()
	plain := withSecret(DomainConfig{})
	account := withSecret(DomainConfig{UserClaim: "account"})
	several := issuerEntry(`,"user_claim":"account"},{"issuer":"b","jwks_url":"https://b.example/keys"`)
	for _, c := range []struct {
		name           string
		before, after  tokenSettings
		oldRelease     bool   // an earlier release wrote the data
		noRevocations  bool   // the first run revokes nothing
		wantErr, warns string // parts of the second run's error and warnings; empty: none
	}{
		{name: "same", before: account, after: account},
		{name: "upgrade", before: account, after: account, oldRelease: true},
		{
			name: "user claim dropped", before: account, after: plain,
			wantErr: "Set --user-claim to account again, or to sub",
		},
		{name: "dropped in an upgrade", before: account, after: plain, oldRelease: true, wantErr: "--user-claim"},
		{
			name: "session claim dropped", before: withSecret(DomainConfig{SessionClaim: "f"}), after: plain,
			wantErr: "--session-claim",
		},
		{
			name: "tenant claim dropped", before: issuerEntry(`,"tenant_claim":"t"`), after: issuerEntry(""),
			wantErr: "tenant_claim of a",
		},
		{name: "dropped without data", before: account, after: plain, noRevocations: true, warns: "--user-claim"},
		{name: "set without data", before: plain, after: account, noRevocations: true},
		{name: "user claim set", before: plain, after: account, warns: "--user-claim"},
		{
			name: "reset to sub", before: account, after: withSecret(DomainConfig{UserClaim: "sub"}),
			warns: "--user-claim",
		},
		{name: "default dropped", before: withSecret(DomainConfig{UserClaim: "sub"}), after: plain},
		{name: "moved to a file", before: account, after: issuerEntry(""), wantErr: "user_claim of a"},
		{name: "one of several", before: account, after: several, warns: "user_claim"},
		{
			name: "short lifetime dropped", before: withSecret(DomainConfig{TokenLifetime: time.Hour}), after: plain,
			warns: "--token-lifetime",
		},
		{name: "longer lifetime", before: withSecret(DomainConfig{TokenLifetime: 200 * 24 * time.Hour}), after: plain},
		{name: "longer lifetime in a file", before: issuerEntry(`,"max_token_lifetime":"10y"`), after: issuerEntry("")},
		{
			name: "default lifetime stated", before: issuerEntry(`,"max_token_lifetime":"7d"`),
			after: issuerEntry(`,"max_token_lifetime":"24h"`), warns: "max_token_lifetime",
		},
		{
			name: "new key", before: plain, after: tokenSettings{secrets: []string{otherSecret}},
			warns: "--jwt-secret-file",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			err := runNodeIn(t, dir, c.before, !c.oldRelease, func(n *node.Node) {
				if !c.noRevocations {
					revokeSomething(t, n)
				}
			})
			if err != nil {
				t.Fatal(err)
			}

			// Restart with the changed settings.
			var warnings string
			read := func(n *node.Node) {
				found := n.Health().List().Of(health.SettingsChanged, health.SettingsDiffer)
				warnings = strings.Join(found.Lines(), "; ")
			}
			err = runNodeIn(t, dir, c.after, true, read)
			if !isWantedError(err, c.wantErr) {
				t.Fatalf("the restart returns %v, want %q", err, c.wantErr)
			}
			if !isWantedWarning(warnings, c.warns) {
				t.Errorf("the conditions = %q, want %q", warnings, c.warns)
			}

			// In two cases, a third start shows which settings are stored now.
			kept := c.after
			switch {
			case c.name == "user claim dropped": // a refused start has changed nothing
				kept = c.before
			case c.name != "new key": // the new settings are stored; one case shows that
				return
			}
			if err := runNodeIn(t, dir, kept, true, read); err != nil || warnings != "" {
				t.Errorf("the third start returns %v with the warnings %q, want neither", err, warnings)
			}
		})
	}
}

// A running node with revocations refuses new settings that omit its session_claim, which may be an oversight. It
// accepts them if they name the default claim, sid, explicitly.
func TestSetPolicyRefusesOmittedSessionClaim(t *testing.T) {
	t.Parallel()
	err := runNodeIn(t, t.TempDir(), issuerEntry(`,"session_claim":"f"`), true, func(n *node.Node) {
		revokeSomething(t, n)
		err := n.SetPolicy(t.Context(), issuerEntry("").verifier(t).Policy())
		if err == nil || !strings.Contains(err.Error(), "session_claim") {
			t.Errorf("SetPolicy() without session_claim = %v, want an error that names it", err)
		}
		if err := n.SetPolicy(t.Context(), issuerEntry(`,"session_claim":"sid"`).verifier(t).Policy()); err != nil {
			t.Errorf("SetPolicy() with session_claim sid = %v, want no error", err)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}
