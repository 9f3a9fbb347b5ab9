//go:build long

package compat_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/golang-jwt/jwt/v5"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/testkit/agentproc"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/test/internal/harness"
)

// These tests add to TestPromisedData what only later releases can store, and what needs settings of its own.

const (
	storedSecret = "a-signing-secret-of-32-bytes-or-more"
	storedIssuer = "keys"
	oneDay       = 24 * time.Hour
)

// storingNode is a single node whose program and issuers change between its starts.
type storingNode struct {
	*harness.Node
	t       *testing.T
	proc    *agentproc.Process
	version string // the release that storedBy has given it
}

// storedBy runs a parallel subtest for each release, with a node that has that release's program.
func storedBy(t *testing.T, test func(t *testing.T, old *storingNode), versions ...string) {
	programs := map[string]string{}
	for _, version := range versions { // before t.Parallel, because harness.TreeOf is not safe for concurrent use
		programs[version] = harness.ReleaseProgram(t, version, "")
	}
	t.Parallel()
	forEachRelease(t, func(t *testing.T, version string) {
		t.Parallel()
		old := &storingNode{Node: harness.NewNode(t, ""), t: t, version: version}
		old.Program = programs[version]
		test(t, old)
	}, versions...)
}

// start starts or restarts the node with these issuers. An empty lifetime is omitted from the settings.
func (n *storingNode) start(lifetime string, issuers ...string) {
	n.t.Helper()
	var entries []map[string]string
	for _, name := range issuers {
		entry := map[string]string{"issuer": name, "secret_file": "secret"}
		if lifetime != "" {
			entry["max_token_lifetime"] = lifetime
		}
		entries = append(entries, entry)
	}
	n.startWith(entries)
}

// startWith starts or restarts the node with these entries in its issuers file. The file "secret" has storedSecret.
func (n *storingNode) startWith(entries []map[string]string) {
	n.t.Helper()
	settings, err := json.Marshal(map[string]any{"issuers": entries})
	if err != nil {
		n.t.Fatal(err)
	}
	for name, content := range map[string][]byte{"secret": []byte(storedSecret), "issuers.json": settings} {
		n.write(name, content)
	}

	if n.proc == nil {
		n.Env = append(n.Env, "REVOKD_ISSUERS=issuers.json")
	}
	n.restart()
}

// restart starts or restarts the node with the settings that it has.
func (n *storingNode) restart() {
	n.t.Helper()
	if n.proc != nil {
		n.proc.Kill()
	}
	n.proc, _ = n.Start(n.t)
}

// write writes a file below the node's home, and creates its directory.
func (n *storingNode) write(name string, content []byte) {
	n.t.Helper()
	path := filepath.Join(n.Home, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600)); err != nil {
		n.t.Fatal(err)
	}
}

// run runs a command of the node's program against the node.
func (n *storingNode) run(args ...string) {
	n.t.Helper()
	n.Must(n.t, append(args, "--addr", n.proc.URL)...)
}

// withdraw takes both steps of a withdrawal.
func (n *storingNode) withdraw(what string) {
	n.t.Helper()
	_, out := n.Try(n.t, "withdraw", what, "--addr", n.proc.URL)
	code := confirmation.FindStringSubmatch(out)
	if code == nil {
		n.t.Fatalf("withdraw: no confirmation code in: %s", out)
	}
	n.run("withdraw", what, "--confirm", code[1])
}

// expect checks a token, and wants an exit code of revokd check.
func (n *storingNode) expect(what, token string, want int) {
	n.t.Helper()
	args := []string{"check", token, "--addr", n.proc.URL}
	if n.Keyless {
		args = append(args, "--verified")
	}
	if code, out := n.Try(n.t, args...); code != want {
		n.t.Errorf("check of %s: exit code %d, want %d: %s", what, code, want, out)
	}
}

// revokedUntil returns the expiry of the revocation that rejects a token.
func (n *storingNode) revokedUntil(token string) time.Time {
	n.t.Helper()
	req := &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Token{Token: token}}
	res, err := harness.Client(n.t, n.proc.URL).Check(n.t.Context(), connect.NewRequest(req))
	if err != nil {
		n.t.Fatal(err)
	}
	return res.Msg.GetRule().GetExpiresAt().AsTime()
}

// conditions returns the messages of the node's conditions of one kind.
func (n *storingNode) conditions(kind *health.Kind) (messages []string) {
	n.t.Helper()
	api := harness.Client(n.t, n.proc.URL)
	res, err := api.Status(n.t.Context(), connect.NewRequest(&revokdv1.StatusRequest{}))
	if err != nil {
		n.t.Fatal(err)
	}
	for _, c := range res.Msg.GetConditions() {
		if c.GetKind() == kind.Name {
			messages = append(messages, c.GetMessage())
		}
	}
	return messages
}

// onEmptyDisk returns a node that has not started yet, with the program and the fingerprint key of n, but no data.
func (n *storingNode) onEmptyDisk() *storingNode {
	n.t.Helper()
	other := &storingNode{Node: harness.NewNode(n.t, ""), t: n.t}
	other.Program = n.Program
	identity := filepath.Join(n.Dir(), "identity.json")
	other.write(strings.TrimPrefix(identity, n.Home), []byte(harness.ReadFile(n.t, identity)))
	return other
}

// handOver backs the node up and kills it. It then runs test twice with a node of today that has not started yet: on
// the restored backup, and on the data directory.
func (n *storingNode) handOver(test func(today *storingNode)) {
	n.t.Helper()
	n.run("backup", "b")
	n.proc.Kill()

	restored, _ := n.Restore(n.t, "b")
	n.Program = restored.Program
	n.Must(n.t, "journal", "verify")
	n.t.Run("backup", func(t *testing.T) { test(&storingNode{Node: restored, t: t}) })
	n.t.Run("data", func(t *testing.T) { test(&storingNode{Node: n.Node, t: t}) })
}

// tokenWithoutExp returns a token that has only iss and claims, which are members of a JSON object.
func tokenWithoutExp(claims string) string {
	return harness.SignHS256(storedSecret, fmt.Sprintf(`{"iss":%q,%s}`, storedIssuer, claims))
}

// agedToken returns a token that was issued age ago, and expires in a day.
func agedToken(issuer string, age time.Duration, claims string) string {
	now := time.Now()
	return harness.SignHS256(storedSecret,
		fmt.Sprintf(`{"iss":%q,"iat":%d,"exp":%d,%s}`, issuer, now.Add(-age).Unix(), now.Add(oneDay).Unix(), claims))
}

// nextLogin returns a token that is dated ahead, as clocks may be, so that a test need not wait for the cutoff of a
// withdrawal to pass.
func nextLogin(claims string) string { return agedToken(storedIssuer, -20*time.Second, claims) }

// TestPromisedDataLongLifetimes: an unlimited lifetime that a release has stored stays in force, and its revocations
// outlast the 400 days that records were limited to before 0.5.
func TestPromisedDataLongLifetimes(t *testing.T) {
	storedBy(t, func(t *testing.T, old *storingNode) {
		key, spared := tokenWithoutExp(`"sub":"ann","jti":"5d0c7f3a91e84b26"`), tokenWithoutExp(`"sub":"ann"`)
		loggedOut := tokenWithoutExp(fmt.Sprintf(`"sub":"bob","iat":%d`, time.Now().Unix()-60))
		blocked := tokenWithoutExp(`"sub":"carl"`)
		old.start("unlimited", storedIssuer)
		// In this order, because 0.5 refuses a logout everywhere if it has seen only tokens without iat.
		old.expect("a key before the logout", loggedOut, harness.ExitActive)
		old.run("revoke", "--issuer", storedIssuer, "--user=bob")
		old.run("revoke", key)
		old.run("block", "--issuer", storedIssuer, "--user=carl")
		revoked := map[string]string{"a revoked key": key, "a logged-out key": loggedOut, "a blocked key": blocked}
		written := map[string]time.Time{}
		for what, token := range revoked {
			written[what] = old.revokedUntil(token)
		}

		old.handOver(func(today *storingNode) {
			today.start("", storedIssuer) // so only the stored lifetime admits tokens without exp
			today.expect("another key", spared, harness.ExitActive)
			for what, token := range revoked {
				today.expect(what, token, harness.ExitRevoked)
				// A clock that is set ahead would show nothing, because a node evicts no records after a jump.
				got := today.revokedUntil(token)
				if !got.Equal(written[what]) || time.Until(got) <= revocation.MaxCeiling {
					today.t.Errorf("%s is revoked until %s, want %s and more than 400 days", what, got, written[what])
				}
			}
		})
	}, harness.ReleasesSince(t, "0.5")...)
}

// TestPromisedDataWithdrawnIDs: after a release has withdrawn a session id or a jti, the tokens from before stay
// revoked, and later ones with that id are accepted.
func TestPromisedDataWithdrawnIDs(t *testing.T) {
	storedBy(t, func(t *testing.T, old *storingNode) {
		claims := map[string]string{"session": `"sub":"ann","sid":"4171"`, "token": `"sub":"bob","jti":"constant"`}
		earlier, later := map[string]string{}, map[string]string{}
		old.start("7d", storedIssuer)
		for scope := range claims {
			earlier[scope] = agedToken(storedIssuer, time.Minute, claims[scope])
			old.run("revoke", earlier[scope], "--scope", scope)
			old.withdraw(earlier[scope])
			later[scope] = nextLogin(claims[scope])
		}

		old.handOver(func(today *storingNode) {
			today.start("7d", storedIssuer)
			for scope := range claims {
				today.expect("a "+scope+" from before the withdrawal", earlier[scope], harness.ExitRevoked)
				today.expect("a later "+scope+" with that id", later[scope], harness.ExitActive)
			}
		})
	}, harness.ReleasesSince(t, "0.5")...)
}

// TestPromisedDataWithdrawnLogout: a logout everywhere that a release has withdrawn for tokens without iat admits
// those, and still rejects the user's old tokens with iat.
func TestPromisedDataWithdrawnLogout(t *testing.T) {
	storedBy(t, func(t *testing.T, old *storingNode) {
		key, dated := tokenWithoutExp(`"sub":"ann"`), agedToken(storedIssuer, time.Minute, `"sub":"ann"`)
		old.start("unlimited", storedIssuer)
		old.run("revoke", "--issuer", storedIssuer, "--user=ann")
		old.expect("a token without iat before the withdrawal", key, harness.ExitRevoked)
		old.withdraw(key)

		old.handOver(func(today *storingNode) {
			today.start("unlimited", storedIssuer)
			today.expect("a token without iat", key, harness.ExitActive)
			today.expect("an old token with iat", dated, harness.ExitRevoked)
		})
	}, harness.ReleasesSince(t, "0.6")...)
}

// TestPromisedDataLoweredLifetime: today's program can undo the lowering of a lifetime under a release. If it missed
// the stored former lifetime, going back would be a raise, which holds older tokens to the lower one.
func TestPromisedDataLoweredLifetime(t *testing.T) {
	storedBy(t, func(t *testing.T, old *storingNode) {
		tokenOf := func(user string) string { return agedToken(storedIssuer, 30*oneDay, `"sub":"`+user+`"`) }
		old.start("1y", storedIssuer)
		old.run("revoke", "--issuer", storedIssuer, "--user=ann")
		old.start("1h", storedIssuer)
		old.run("revoke", "--issuer", storedIssuer, "--user=bob")

		old.handOver(func(today *storingNode) {
			today.start("1h", storedIssuer)
			today.expect("an old token under the lower lifetime", tokenOf("carl"), harness.ExitUnknown)
			today.start("1y", storedIssuer)
			today.expect("an old token after going back", tokenOf("carl"), harness.ExitActive)
			today.expect("a token revoked before the lowering", tokenOf("ann"), harness.ExitRevoked)
			today.expect("a token revoked under the lower lifetime", tokenOf("bob"), harness.ExitRevoked)
		})
	}, harness.ReleasesSince(t, "0.6")...)
}

// TestPromisedDataManyIssuers: today's program reads the settings of so many issuers that a release has stored them in
// several pieces.
func TestPromisedDataManyIssuers(t *testing.T) {
	storedBy(t, func(t *testing.T, old *storingNode) {
		// The names alone fill three pieces. They sort by number, so the first and the last are in different ones.
		const nameBytes = 256
		issuers := make([]string, 3*journal.MaxMetaValue/nameBytes)
		for i := range issuers {
			issuers[i] = fmt.Sprintf("%04d", i) + strings.Repeat("x", nameBytes-4)
		}
		ends := map[string]string{"first": issuers[0], "last": issuers[len(issuers)-1]}
		old.start("1y", issuers...)
		for _, issuer := range ends {
			old.run("revoke", "--issuer", issuer, "--user=ann")
		}

		old.handOver(func(today *storingNode) {
			today.start("", issuers...) // so only the stored lifetimes admit tokens of this age
			for which, issuer := range ends {
				tokenOf := func(user string) string { return agedToken(issuer, 200*oneDay, `"sub":"`+user+`"`) }
				today.expect("a revoked token of the "+which+" issuer", tokenOf("ann"), harness.ExitRevoked)
				today.expect("another token of the "+which+" issuer", tokenOf("bob"), harness.ExitActive)
			}
		})
	}, harness.ReleasesSince(t, "0.6")...)
}

// TestPromisedDataJournalID: by the id that a release has given a journal, today's program tells the backups of that
// node from those of another with the same key. The node has no records, so its data has no other id.
func TestPromisedDataJournalID(t *testing.T) {
	const own, foreign = "revokd-20200101T000000Z.backup", "revokd-20200102T000000Z.backup"
	storedBy(t, func(t *testing.T, old *storingNode) {
		old.start("7d", storedIssuer)
		old.run("backup", "empty")

		// Both backups have a revocation, so --keep may remove one only if it is from the same cluster.
		restored, stranger := old.onEmptyDisk(), old.onEmptyDisk()
		restored.Must(t, "restore", filepath.Join(old.Home, "empty"), "--node-name", "dev")
		backups := map[string][]byte{}
		for name, n := range map[string]*storingNode{own: restored, foreign: stranger} {
			n.start("7d", storedIssuer)
			n.run("revoke", "--issuer", storedIssuer, "--user=ann")
			n.run("backup", name)
			n.proc.Kill()
			backups[name] = []byte(harness.ReadFile(t, filepath.Join(n.Home, name)))
		}

		old.handOver(func(today *storingNode) {
			for name, content := range backups {
				today.write(filepath.Join("backups", name), content)
			}
			today.start("8d", storedIssuer) // a changed setting makes the node write its metadata at once
			out := today.Must(today.t, "backup", "backups", "--keep=1", "--addr", today.proc.URL)

			for name, want := range map[string]bool{own: false, foreign: true} {
				if _, err := os.Stat(filepath.Join(today.Home, "backups", name)); (err == nil) != want {
					today.t.Errorf("backup --keep=1 has kept %s: %t, want %t: %s", name, err == nil, want, out)
				}
			}
			if want := foreign + " is from another cluster"; !strings.Contains(out, want) {
				today.t.Errorf("backup --keep=1: %s, want %q", out, want)
			}
		})
	}, harness.ReleasesSince(t, "0.7")...)
}

// TestPromisedDataVerifiedKeys: today's program does not take bad tokens for a fault of the keys and audiences that
// have passed a token under a release. Only the data directory has that knowledge, and a backup does not.
func TestPromisedDataVerifiedKeys(t *testing.T) {
	const badTokens = 25 // enough for each warning
	public, private, _ := ed25519.GenerateKey(nil)
	_, forged, _ := ed25519.GenerateKey(nil)
	jwks := fmt.Appendf(nil, `{"keys":[{"kty":"OKP","crv":"Ed25519","kid":"k1","x":%q}]}`,
		base64.RawURLEncoding.EncodeToString(public))
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(jwks)
	}))
	t.Cleanup(provider.Close)

	// A key is stored as a hash of its secret, its public key or its URL. The last issuer gets no good token.
	type issuer struct {
		name, field, source string
		method              jwt.SigningMethod
		key, forged         any
	}
	issuers := []issuer{
		{"by-secret", "secret_file", "secret", jwt.SigningMethodHS256, []byte(storedSecret), []byte("guessed")},
		{"by-file", "keys_file", "jwks.json", jwt.SigningMethodEdDSA, private, forged},
		{"by-url", "jwks_url", provider.URL, jwt.SigningMethodEdDSA, private, forged},
		{"unused", "secret_file", "secret", jwt.SigningMethodHS256, []byte(storedSecret), []byte("guessed")},
	}
	used := issuers[:len(issuers)-1]
	var entries []map[string]string
	for _, i := range issuers {
		entries = append(entries, map[string]string{"issuer": i.name, i.field: i.source, "audiences": "api"})
	}

	storedBy(t, func(t *testing.T, n *storingNode) {
		sign := func(i issuer, key any, audience string) string {
			now := time.Now().Unix()
			token := jwt.NewWithClaims(i.method, jwt.MapClaims{
				"iss": i.name, "aud": audience, "sub": "ann", "jti": rand.Text(), "iat": now, "exp": now + 600,
			})
			token.Header["kid"] = "k1"
			raw, err := token.SignedString(key)
			if err != nil {
				t.Fatal(err)
			}
			return raw
		}

		n.write("jwks.json", jwks)
		n.startWith(entries)
		for _, i := range used {
			n.expect("a good token of "+i.name, sign(i, i.key, "api"), harness.ExitActive)
		}
		harness.WaitFor(t, "the node has saved each issuer's key and audience", func() error {
			if files, _ := filepath.Glob(filepath.Join(n.Dir(), "issuers", "*.verified")); len(files) != 2*len(used) {
				return fmt.Errorf("it has %q", files)
			}
			return nil
		})

		// Today's program gets no good token, from which it would learn the same again.
		n.Program = harness.Program(t, "")
		n.startWith(entries)
		api := harness.Client(t, n.proc.URL)
		for _, i := range issuers {
			for range badTokens {
				req := &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Token{Token: sign(i, i.forged, "api")}}
				if res, err := api.Check(t.Context(), connect.NewRequest(req)); err == nil &&
					res.Msg.GetVerdict() == revokdv1.Verdict_VERDICT_ACTIVE {
					t.Fatalf("Check of a forged token of %s = %v, want it rejected", i.name, res.Msg)
				}
			}
		}
		if got := n.conditions(health.WrongKeys); len(got) != 1 || !strings.Contains(got[0], " of unused ") {
			t.Errorf("after forged tokens, wrong_keys = %q, want one for the unused issuer alone", got)
		}

		for range badTokens {
			token := sign(used[0], used[0].key, "another")
			req := &revokdv1.LogoutRequest{Target: &revokdv1.LogoutRequest_Token{Token: token}}
			if res, err := api.Logout(t.Context(), connect.NewRequest(req)); err == nil {
				t.Fatalf("Logout of a token for another audience = %v, want an error", res.Msg)
			}
		}
		foreign, refused := n.conditions(health.ForeignTokens), n.conditions(health.LogoutsRefused)
		if len(foreign) != 1 || len(refused) != 0 {
			t.Errorf("after logouts for another audience, foreign_tokens = %q and %s = %q, want only the first",
				foreign, health.LogoutsRefused.Name, refused)
		}
	}, harness.ReleasesSince(t, "0.7")...)
}

// TestPromisedDataEndlessBlocks: the rules that a release has stored without an end keep none, and can still be lifted.
func TestPromisedDataEndlessBlocks(t *testing.T) {
	storedBy(t, func(t *testing.T, old *storingNode) {
		tokenOf := func(user string) string { return nextLogin(`"sub":"` + user + `"`) }
		old.start("7d", storedIssuer)
		for _, user := range []string{"ann", "bob", "carl"} {
			old.run("block", "--issuer", storedIssuer, "--user", user)
		}
		old.run("unblock", "--issuer", storedIssuer, "--user=carl")
		// A shorter block must not take the place of the ban.
		old.run("block", "--issuer", storedIssuer, "--user=bob", "--ttl=1h")
		written := map[string]time.Time{}
		for _, user := range []string{"ann", "bob"} {
			written[user] = old.revokedUntil(tokenOf(user))
		}

		old.handOver(func(today *storingNode) {
			today.start("7d", storedIssuer)
			for user, want := range written {
				today.expect("a token of the banned "+user, tokenOf(user), harness.ExitRevoked)
				got := today.revokedUntil(tokenOf(user))
				if !got.Equal(want) || !revocation.Endless(uint32(got.Unix()), time.Now().UnixMilli()) {
					today.t.Errorf("%s is blocked until %s, want %s, which stands for no end", user, got, want)
				}
			}
			today.expect("a token of an unblocked user", tokenOf("carl"), harness.ExitActive)

			today.run("unblock", "--issuer", storedIssuer, "--user=ann")
			today.restart()
			today.expect("a token after today's unblock", tokenOf("ann"), harness.ExitActive)
			today.expect("a token of a user who is still banned", tokenOf("bob"), harness.ExitRevoked)
		})
	}, harness.ReleasesSince(t, "0.10")...)
}

// TestPromisedDataLeaseFile: a release is killed while a client holds its lease. Today's program lets no write return
// until that lease has run out, because the client would still accept the token.
func TestPromisedDataLeaseFile(t *testing.T) {
	storedBy(t, func(t *testing.T, n *storingNode) {
		n.start("7d", storedIssuer)
		harness.OpenReplica(t, replica.Config{Addrs: []string{strings.TrimPrefix(n.proc.URL, "http://")}})
		harness.WaitFor(t, "the node has noted that it grants leases", func() error {
			_, err := os.Stat(filepath.Join(n.Dir(), "leases"))
			return err
		})

		n.Program = harness.Program(t, "")
		n.proc.Kill()
		began := time.Now()
		n.start("7d", storedIssuer)
		n.run("revoke", agedToken(storedIssuer, time.Minute, `"sub":"ann","jti":"5d0c7f3a91e84b26"`))
		if took := time.Since(began); took < replication.LeaseWait {
			t.Errorf("the first write returns %s after the start, want at least %s", took, replication.LeaseWait)
		}
	}, harness.ReleasesSince(t, "0.10")...)
}

// TestPromisedDataAuditIDs: today's program finds a logout in the audit log of a release by each id of its token.
func TestPromisedDataAuditIDs(t *testing.T) {
	storedBy(t, func(t *testing.T, n *storingNode) {
		n.start("7d", storedIssuer)
		for _, user := range []string{"ann", "bob"} {
			n.run("logout", agedToken(storedIssuer, time.Minute, fmt.Sprintf(
				`"sub":%q,"sid":"5d0c7f3a91e84b26-%[1]s","client_id":"app-%[1]s","tenant_id":"org-%[1]s"`, user)))
		}
		search := func(who *revokdv1.Who) (lines []string) {
			t.Helper()
			admin := revokdv1connect.NewClusterServiceClient(harness.H2C(t), n.proc.URL)
			res, err := admin.Audit(t.Context(), connect.NewRequest(&revokdv1.AuditRequest{Who: who}))
			if err != nil {
				t.Fatalf("Audit(%v): %v", who, err)
			}
			for _, l := range res.Msg.GetLines() {
				lines = append(lines, l.GetLine())
			}
			return lines
		}

		written := map[*revokdv1.Who][]string{}
		for _, who := range []*revokdv1.Who{
			{User: "ann"}, {Session: "5d0c7f3a91e84b26-ann"}, {Client: "app-ann"}, {Tenant: "org-ann"},
		} {
			written[who] = search(who)
		}

		n.Program = harness.Program(t, "")
		n.start("7d", storedIssuer)
		for who, want := range written {
			if got := search(who); len(got) == 0 || !slices.Equal(got, want) {
				t.Errorf("Audit(%v) = %q, want the lines that the release finds, and at least one: %q", who, got, want)
			}
		}
		if got := search(&revokdv1.Who{User: "carl"}); len(got) != 0 {
			t.Errorf("Audit of a user without a logout = %q, want nothing", got)
		}
	}, harness.ReleasesSince(t, "0.10")...)
}
