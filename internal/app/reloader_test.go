package app

import (
	"context"
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/testkit/logtest"
)

// watchedFile is a file under a reloader. Its content is invalid if it starts with "bad".
type watchedFile struct {
	fileGroup
	path     string
	applied  []string
	applyErr error  // the result of applying it
	onLoad   func() // runs while it is loaded
}

func newWatchedFile(t *testing.T, flag string) *watchedFile {
	w := &watchedFile{path: writeFile(t, filepath.Join(t.TempDir(), "file"), "one"), onLoad: func() {}}
	w.flag, w.paths = flag, fixedPaths(w.path, "")
	w.load = func(bool) (applyFunc, error) {
		w.onLoad()
		text, err := os.ReadFile(w.path)
		if strings.HasPrefix(string(text), "bad") {
			err = errors.New(string(text))
		}
		return func(context.Context) error {
			if w.applyErr == nil {
				w.applied = append(w.applied, string(text))
			}
			return w.applyErr
		}, err
	}
	return w
}

// The reloader applies a changed file once it is stable, and warns as long as a file is refused. A poll treats each
// group of files separately, but a signal applies all or none.
func TestReloaderAppliesOnlyStableValidFiles(t *testing.T) {
	t.Parallel()
	a := newWatchedFile(t, "--a")
	b := newWatchedFile(t, "--b")
	logged := new(logtest.Buffer)
	r := newReloader(hclog.New(&hclog.LoggerOptions{Output: logged}), &a.fileGroup, &b.fileGroup)
	subjects := map[string]bool{} // the distinct errors so far, each of which would be logged once

	type outcome struct {
		applied     string // the file contents applied since the previous check
		warnings    int    // the current health warnings
		errorsSoFar int    // the distinct errors since the start of the test
	}
	// pollAndCheck polls the given number of times. A change takes two polls to be applied.
	pollAndCheck := func(what string, polls int, want outcome) {
		t.Helper()
		for range polls {
			r.poll(t.Context())
			for _, c := range health.Gather(r.conditions) {
				subjects[c.Public+c.Subject] = true
			}
		}
		got := strings.Join(slices.Concat(a.applied, b.applied), " ")
		lines := len(subjects)
		if got != want.applied || len(health.Gather(r.conditions).Lines()) != want.warnings ||
			lines != want.errorsSoFar {
			t.Fatalf("%s: applied %q with the warnings %q and %d errors so far, want %+v; log:\n%s",
				what, got, health.Gather(r.conditions).Lines(), lines, want, logged)
		}
		a.applied, b.applied = nil, nil
	}
	pollAndCheck("no change", 2*pollsBetweenRetries, outcome{})

	// A change is detected by content.
	written := must(os.Stat(a.path)).ModTime()
	if err := os.Chtimes(writeFile(t, a.path, "two"), written, written); err != nil {
		t.Fatal(err)
	}
	pollAndCheck("same size and mtime", 5, outcome{applied: "two"})

	// A file that is still being written is not applied.
	for _, half := range []string{"", "th"} {
		writeFile(t, a.path, half)
		pollAndCheck("half written", 1, outcome{})
	}
	writeFile(t, a.path, "three")
	pollAndCheck("complete", 2, outcome{applied: "three"})

	writeFile(t, a.path, "four")
	a.onLoad = func() { writeFile(t, a.path, "fi") }
	pollAndCheck("written while it is loaded", 2, outcome{})
	a.onLoad = func() {}

	// An invalid file causes a warning until it is repaired.
	writeFile(t, a.path, "bad")
	writeFile(t, b.path, "five")
	pollAndCheck("a broken file beside a good one", 2*pollsBetweenRetries, outcome{
		applied: "five", warnings: 1,
		errorsSoFar: 1,
	})
	if err := os.Remove(a.path); err != nil {
		t.Fatal(err)
	}
	pollAndCheck("missing", 2*pollsBetweenRetries, outcome{warnings: 1, errorsSoFar: 2})
	writeFile(t, a.path, "three")
	pollAndCheck("restored", 2, outcome{applied: "three", errorsSoFar: 2})

	// A valid file that the node cannot apply is tried again.
	writeFile(t, a.path, "six")
	a.applyErr = node.ErrNotReady
	pollAndCheck("the journal is being read", 3, outcome{errorsSoFar: 2})
	a.applyErr = errors.New("the disk is full")
	pollAndCheck("cannot be applied", 1, outcome{warnings: 1, errorsSoFar: 3})
	a.applyErr = nil
	pollAndCheck("tried again", pollsBetweenRetries, outcome{applied: "six", errorsSoFar: 3})

	// A signal reloads all groups together.
	writeFile(t, a.path, "seven")
	writeFile(t, b.path, "bad")
	if r.reloadAll(t.Context()) == nil {
		t.Error("reloadAll() with a broken file = nil, want an error")
	}
	pollAndCheck("a signal applies all or none", 0, outcome{errorsSoFar: 3})
	pollAndCheck("polls go on after it", 2, outcome{applied: "seven", warnings: 1, errorsSoFar: 4})
	writeFile(t, b.path, "eight")
	if err := r.reloadAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	pollAndCheck("polls do not repeat a signal's work", 3, outcome{applied: "seven eight", errorsSoFar: 4})
}

// An empty --config file is loaded only on SIGHUP. It is valid, but may be half written, and would reset the rates.
func TestEmptyConfigNeedsSignal(t *testing.T) {
	t.Parallel()
	a := &agent{cfg: AgentConfig{ConfigFile: writeFile(t, filepath.Join(t.TempDir(), "config.yaml"), "")}}
	a.cfg.Reread = func() (edge.Rates, func(), error) { return edge.Rates{}, nil, nil }
	for _, signaled := range []bool{false, true} {
		if _, err := a.loadSettings(signaled); (err == nil) != signaled {
			t.Errorf("loadSettings(signaled=%v) = %v, want an error only without the signal", signaled, err)
		}
	}
}

// Nodes, gateways and sidecars reload their issuers from a Kubernetes Secret volume, which the kubelet updates by
// replacing the symbolic link ..data.
func TestIssuersFollowSecretVolume(t *testing.T) {
	t.Parallel()
	if runtime.GOOS == "windows" {
		t.Skip("symbolic links need a privilege")
	}

	// Lay out the volume as the kubelet does.
	dir := t.TempDir()
	keys := map[string]string{"old": oneSecret, "new": strings.ToUpper(oneSecret)}
	publish := func(issuers string) {
		t.Helper()
		version := must(os.MkdirTemp(dir, ".."))
		writeFile(t, filepath.Join(version, "issuers.json"), issuers)
		for name, key := range keys {
			writeFile(t, filepath.Join(version, name), key)
		}
		next := filepath.Join(dir, "..data_tmp")
		if err := errors.Join(os.Symlink(version, next), os.Rename(next, filepath.Join(dir, "..data"))); err != nil {
			t.Fatal(err)
		}
	}
	publish(`{"issuers":[{"issuer":"","secret_file":"old"}]}`)
	for _, name := range []string{"issuers.json", "old", "new"} {
		if err := os.Symlink(filepath.Join("..data", name), filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}

	file := filepath.Join(dir, "issuers.json")
	n := startAgent(t, AgentConfig{NodeName: "n1", APIAddr: "127.0.0.1:0", DataDir: t.TempDir(), IssuersFile: file})
	urls := map[string]string{"node": n.url}
	for kind := range followers {
		urls[kind], _ = runFollower(t, kind, n.url, GatewayConfig{IssuersFile: file})
	}

	claims := jwt.MapClaims{"sub": "ann", "iat": time.Now().Unix(), "exp": time.Now().Add(time.Hour).Unix()}
	get := func(url, key string) (int, string) {
		req := must(http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil))
		if key != "" {
			raw := must(jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte(keys[key])))
			req.Header.Set("Authorization", "Bearer "+raw)
		}
		res := must(http.DefaultClient.Do(req))
		defer res.Body.Close()
		return res.StatusCode, string(must(io.ReadAll(res.Body)))
	}
	// expect waits until every server accepts tokens signed with one key, and rejects those signed with the other.
	// warns says whether /readyz must warn that the current issuers file was refused.
	expect := func(what, accepted, rejected string, warns bool) {
		t.Helper()
		for kind, url := range urls {
			eventually(t, kind+": "+what, func() bool {
				_, readiness := get(url+"/readyz", "")
				good, _ := get(url+"/gateway/check", accepted)
				bad, _ := get(url+"/gateway/check", rejected)
				return good == http.StatusOK && bad == http.StatusUnauthorized &&
					strings.Contains(readiness, "stays in use: --issuers") == warns
			})
		}
	}

	expect("the first file", "old", "new", false)
	publish(`{"issuers":[{"issuer":"","secret_file":"missing"}]}`)
	expect("a broken file keeps the old key, and warns", "old", "new", true)
	publish(`{"issuers":[{"issuer":"","secret_file":"new"}]}`)
	expect("the removed key is rejected", "new", "old", false)
}

// The reloader notices a change of each file that a flag or the issuers file names.
func TestEveryFileIsWatched(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := func(name string) string { return writeFile(t, filepath.Join(dir, name), "one") }
	issuers := writeFile(t, filepath.Join(dir, "issuers.json"), `{"issuers":[
		{"issuer":"a","keys_file":"keys","webhook":{"secret_file":"webhook"}},
		{"issuer":"b","secret_file":["s1","s2"],"keycloak":{"secret_file":"keycloak"}}]}`)

	// Each key lists the files that an agent with this configuration must watch.
	for names, cfg := range map[string]AgentConfig{
		"keys webhook s1 s2 keycloak issuers.json": {IssuersFile: issuers},
		"jwt config secret credentials cert key ca": {
			Domain: DomainConfig{SecretFiles: []string{file("jwt")}}, ConfigFile: file("config"),
			ClusterSecretFile: file("secret"), CredentialsFile: file("credentials"),
			TLS: TLSConfig{Cert: file("cert"), Key: file("key"), CA: file("ca")},
		},
	} {
		for name := range strings.FieldsSeq(names) {
			r := (&agent{cfg: cfg}).newReloader()
			writeFile(t, filepath.Join(dir, name), "two")
			if !slices.ContainsFunc(r.groups, func(g *fileGroup) bool { return g.digest() != g.triedDigest }) {
				t.Errorf("no group's digest changes with the file %s, want one to", name)
			}
		}
	}
}

// A gateway or sidecar presents a new certificate once its key has arrived too.
func TestFollowerReloadsTLS(t *testing.T) {
	t.Parallel()
	files := issueCertificates(t, "prod", "n1")["n1"]
	next := issueCertificates(t, "prod", "n1")["n1"]
	anyIssuer := DomainConfig{NoIssuer: true}
	f := must(newFollower(GatewayConfig{TLS: files, Domain: anyIssuer, Logger: hclog.NewNullLogger()}))
	presented := func() *x509.Certificate { return must(f.cfg.Client.TLS.GetClientCertificate(nil)).Leaf }
	first := presented()
	// replace overwrites a file and polls twice, because the reloader applies a change only once it is stable.
	replace := func(path, from string) {
		writeFile(t, path, string(must(os.ReadFile(from))))
		f.reloader.poll(t.Context())
		f.reloader.poll(t.Context())
	}

	// The new certificate does not match the old key, so the follower keeps the first certificate and warns.
	replace(files.CA, next.CA)
	replace(files.Cert, next.Cert)
	if !presented().Equal(first) || len(health.Gather(f.reloader.conditions).Lines()) != 1 {
		t.Errorf("without its key: want the first certificate and a warning, got %q", notesOf(f.reloader.conditions))
	}

	replace(files.Key, next.Key)
	if presented().Equal(first) || len(health.Gather(f.reloader.conditions).Lines()) != 0 {
		t.Errorf("with its key: want the new certificate and no warning, got %q", notesOf(f.reloader.conditions))
	}
}
