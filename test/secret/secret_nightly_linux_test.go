//go:build long && nightly

package secret_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	redigo "github.com/gomodule/redigo/redis"

	"github.com/revokd/revokd/test/internal/applab"
	"github.com/revokd/revokd/test/internal/harness"
)

// TestNightlyClusterSecret is TestClusterSecret with the three libraries and without SIGHUP. It also grows a single
// node into a cluster with a secret, and migrates a cluster from certificate files to one.
func TestNightlyClusterSecret(t *testing.T) {
	libraries := applab.LibraryServices(t, 3)
	t.Run("life", func(t *testing.T) { liveWithSecret(t, libraries, false) })
	t.Run("growth", func(t *testing.T) { growWithSecret(t, libraries) })
	t.Run("growth of an earlier release", growEarlierRelease)
	t.Run("migration", func(t *testing.T) { migrateToSecret(t, libraries) })
}

func (l *secretLab) stop(m *machine) {
	l.Helper()
	ctx, cancel := context.WithTimeout(l.Context(), harness.Patience)
	defer cancel()
	err := m.proc.Signal(syscall.SIGTERM)
	code, waited := m.proc.Wait(ctx)
	if errors.Join(err, waited) != nil || code != 0 {
		l.Fatalf("%s after SIGTERM: exit code %d, %v, %v, want 0", m.name, code, err, waited)
	}
}

// grow restarts a single node with two more flags, and starts two further nodes.
func (l *secretLab) grow(command, others string) {
	l.Helper()
	n1 := l.nodes[0]
	l.copySecret(l.must("secret new --key-file "+filepath.Join(n1.data(), "fingerprint.key")), false)
	l.stop(n1)
	n1.program = l.program
	more := " --cluster-secret-file cluster.secret --join " + l.list
	l.start(l.nodes[1], command+more+others)
	l.start(l.nodes[2], command+more+others)
	l.start(n1, command+more)
	l.awaitHealthy("")
}

// growWithSecret grows a single node into a cluster, and then replaces its disk. The applications are stopped while the
// only node restarts.
func growWithSecret(t *testing.T, libraries []string) {
	l := newSecretLab(t)
	const command = "--jwt-secret-file jwt.txt --user-claim sub"
	l.start(l.nodes[0], command)
	l.until("it is ready", func() error { _, err := l.try(l.nodes[0].Host, "health"); return err })
	l.startApps(l.nodes[0].Host, libraries)
	l.restartApps("http://127.0.0.1:7950")
	l.restartApps("")

	l.grow(command, "")
	l.restartApps(l.must("url --nodes " + l.list))

	l.nodes[0].proc.Kill() // the others have all that it had
	if err := os.RemoveAll(l.nodes[0].data()); err != nil {
		t.Fatal(err)
	}
	l.awaitProgress()
	l.start(l.nodes[0], command+" --cluster-secret-file cluster.secret --join "+l.list)
	l.awaitHealthy("")
	l.expectNothingLost()
}

// growEarlierRelease grows a node of 0.2, which kept Redis values in a file. The new nodes must serve those values.
func growEarlierRelease(t *testing.T) {
	l := newSecretLab(t)
	n1 := l.nodes[0]
	n1.program = harness.ReleaseProgram(t, "0.2", "")
	l.start(n1, "--jwt-secret-file jwt.txt --redis-addr 127.0.0.1:6379")
	l.until("a token is revoked", func() error { _, err := l.try(n1.Host, "revoke "+signedToken("early")); return err })
	c, err := redigo.DialContext(t.Context(), "tcp", "127.0.0.1:6379", redigo.DialContextFunc(n1.Dial))
	if err != nil {
		t.Fatal(err)
	}
	_, err = c.Do("SETEX", "revoked:second", 3600, "logged-out")
	if err := errors.Join(err, c.Close()); err != nil {
		t.Fatal(err)
	}

	l.grow("--jwt-secret-file jwt.txt", " --redis-addr :6379")
	for _, m := range l.nodes[1:] {
		c := l.redis(m, adminTLS(t, harness.ReadFile(t, filepath.Join(l.home, "cluster.secret"))), "")
		l.until(m.name+" has the value", func() error {
			if got, err := redigo.String(c.Do("GET", "revoked:second")); got != "logged-out" {
				return fmt.Errorf("%q, %v", got, err)
			}
			return nil
		})
	}
	l.expectNothingLost(signedToken("early"))
}

// migrateToSecret moves a cluster from certificate files to a secret under load. The cluster has its own name, and has
// rotated its gossip key, so gossip.key is out of date.
func migrateToSecret(t *testing.T, libraries []string) {
	l := newSecretLab(t)
	setup := "setup --cluster prod --jwt-secret-file jwt.txt"
	for _, m := range l.nodes {
		setup += fmt.Sprint(" --node ", m.name, "=", m.Addr)
	}
	l.must(setup)
	config := func(m *machine) string { return filepath.Join(l.home, "cluster", "nodes", m.name, "config.yaml") }
	for _, m := range l.nodes {
		l.start(m, "--config "+config(m))
	}
	l.copySecret(l.must("secret new --key-file cluster/nodes/n1/fingerprint.key"), false)
	const certificate = " --tls-ca cluster/admin/ca.crt --tls-cert cluster/admin/admin.crt" +
		" --tls-key cluster/admin/admin.key"
	l.awaitHealthy(certificate)

	at := certificate + " --addr " + l.nodes[0].Addr.String()
	l.must("keys use " + strings.Fields(l.must("keys install" + at))[3] + at)
	_, ids, _ := strings.Cut(l.must("keys list --local --output json"+at), `"ids":[`)
	l.must("keys remove " + strings.Split(ids, `"`)[3] + " --yes" + at)

	oldURL := harness.ReadFile(t, filepath.Join(l.home, "cluster", "app", "revokd.url"))
	l.startApps(l.office, libraries)
	l.restartApps(oldURL)

	// roll restarts each node with the secret, and without some keys of its configuration.
	roll := func(admin string, without ...string) {
		for _, m := range l.nodes {
			lines := slices.DeleteFunc(strings.Split(harness.ReadFile(t, config(m)), "\n"), func(line string) bool {
				key, _, _ := strings.Cut(line, ":")
				return slices.Contains(without, key)
			})
			l.write(filepath.Dir(config(m)), "config.yaml", strings.Join(lines, "\n"))
			l.stop(m)
			l.start(m, "--config "+config(m)+" --cluster-secret-file cluster.secret")
			l.awaitHealthy(admin)
			l.awaitProgress()
		}
	}
	roll(certificate)
	l.restartApps(l.must("url --tls-ca cluster/ca/ca.crt --nodes " + l.list))
	roll("--tls-ca cluster/ca/ca.crt", "tls-cert", "tls-key")
	roll("", "tls-ca", "gossip-key-file", "key-file", "credentials")

	l.expectRefused("the former admin", certificate, asAdmin)
	l.write(l.home, "ca.crt", l.must("secret ca"))
	l.expectRefused("the former URL", "--tls-ca ca.crt", "REVOKD_URL="+oldURL)
	l.expectNothingLost()
}
