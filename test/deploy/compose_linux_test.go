//go:build long

package deploy_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/gobuild"
	"github.com/revokd/revokd/test/internal/harness"
)

// engine runs the services of the docker-compose.yml in a directory. Its methods do what Docker's commands of the same
// names do. Any error ends the test.
type engine interface {
	buildAndUp()
	up()
	stop()
	down() // keeps named volumes
	start(service string)
	pause(service string)
	unpause(service string)
	kill(service string)
	disconnect(service string) (connect func())
	runOnce(service string, args ...string)
	exec(service string, args ...string) (code int, out string)
	copyOut(service, from, to string)

	state(service string) string // runningHealthy, or what the container is instead
	exitCode(service string) int
	hostname(service string) string
	logs(service string) string
	published(service, port string) (addr string)
}

const runningHealthy = "running healthy"

// composed is a project of Compose that a test runs.
type composed struct {
	*testing.T
	engine
	project string // also the name of its image
	dir     string // what an archive of a release has, with a binary built now
	binary  string
}

// composeNodes are the services of docker-compose.yml that are nodes.
var composeNodes = []string{"n1", "n2", "n3"}

// newComposed prepares a project with a name and an image of its own.
func newComposed(t *testing.T, newEngine func(t *testing.T, project, dir string) engine) *composed {
	t.Helper()
	c := &composed{T: t, project: fmt.Sprintf("revokdtest%d", os.Getpid()), dir: t.TempDir()}
	c.engine = newEngine(t, c.project, c.dir)
	root := filepath.Join("..", "..")
	c.unpack(root)
	gobuild.Build(t, c.binary, root, "-trimpath", "./cmd/revokd")
	return c
}

// unpack makes the directory what an archive of a release for Linux is, but for the program.
func (c *composed) unpack(root string) {
	c.Helper()
	files, err := os.ReadFile(filepath.Join(root, "deploy", "package", "archive.txt"))
	if err != nil {
		c.Fatal(err)
	}
	c.binary = filepath.Join(c.dir, "bin", "revokd")
	for file := range strings.FieldsSeq(string(files)) {
		if out, err := exec.Command("cp", "-r", filepath.Join(root, file), c.dir).CombinedOutput(); err != nil {
			c.Fatalf("%v: %s", err, out)
		}
	}
}

// call runs a command of revokd in the container of a node, without flags that say where the node
// is and who calls, and returns its exit code and output.
func (c *composed) call(node string, args ...string) (code int, out string) {
	c.Helper()
	return c.exec(node, append([]string{"revokd"}, args...)...)
}

func (c *composed) revoke(node, session string) {
	c.Helper()
	if code, out := c.call(node, "revoke", "--issuer", harness.Issuer, "--match", "sid="+session); code != 0 {
		c.Fatalf("revoke %s on %s: exit code %d: %s", session, node, code, out)
	}
}

// claims are those of a young token of a session.
func claims(session string) string {
	now := time.Now().Unix()
	return fmt.Sprintf(`{"iss":%q,"sub":"alice","sid":%q,"iat":%d,"exp":%d}`, harness.Issuer, session, now, now+600)
}

func (c *composed) check(node, session string, want int) {
	c.Helper()
	var code int
	var out string
	for deadline := time.Now().Add(2 * harness.Patience); ; {
		code, out = c.call(node, "check", "--claims", claims(session))
		if code == want {
			return
		}
		if time.Now().After(deadline) {
			c.Fatalf("check %s on %s: exit code %d, want %d: %s", session, node, code, want, out)
		}
		time.Sleep(100 * time.Millisecond) // between polls, each of which is a process in a container
	}
}

// healthy waits until the engine says so of nodes.
func (c *composed) healthy(nodes ...string) {
	c.Helper()
	for _, node := range nodes {
		for deadline := time.Now().Add(2 * harness.Patience); ; {
			state := c.state(node)
			if state == runningHealthy {
				break
			}
			if time.Now().After(deadline) {
				c.Fatalf("%s: %s", node, state)
			}
			time.Sleep(200 * time.Millisecond) // between polls: the engine looks at health only now and then
		}
	}
}

func TestCompose(t *testing.T) { composeCluster(newComposed(t, newDockerEngine)) }

func TestComposeInNamespaces(t *testing.T) { composeCluster(newComposed(t, newNamespaceEngine)) }

// composeCluster starts the cluster of docker-compose.yml as a user does, with an image made of a binary built now and
// nothing pulled. Then it takes one container after the other away, each in a different way.
func composeCluster(c *composed) {
	c.buildAndUp()
	c.healthy(composeNodes...)

	c.revoke("n1", "first")
	for _, node := range composeNodes {
		c.check(node, "first", harness.ExitRevoked)
		c.check(node, "other", harness.ExitActive)
	}
	c.fromOutside()
	c.renew()
	if code, out := c.call("n1", "keys", "fingerprint", "list"); code != 0 { // for admins only
		c.Errorf("keys fingerprint list: exit code %d: %s", code, out)
	}

	c.pause("n3")
	c.revoke("n1", "while-n3-is-paused")
	c.check("n2", "while-n3-is-paused", harness.ExitRevoked)
	c.unpause("n3")
	c.check("n3", "while-n3-is-paused", harness.ExitRevoked)
	c.healthy("n3")

	c.kill("n2")
	c.revoke("n3", "while-n2-is-dead")
	c.check("n1", "while-n2-is-dead", harness.ExitRevoked)
	c.start("n2")
	c.healthy("n2")
	c.check("n2", "while-n2-is-dead", harness.ExitRevoked)
	c.check("n2", "first", harness.ExitRevoked)

	c.cutOff()

	sessions := []string{"first", "while-n3-is-paused", "while-n2-is-dead", "while-n1-is-cut-off"}
	c.stop()
	for _, node := range composeNodes {
		if code := c.exitCode(node); code != 0 {
			c.Errorf("%s: exit code %d after SIGTERM", node, code)
		}
	}
	c.down()
	c.up()
	c.healthy(composeNodes...)
	for _, node := range composeNodes {
		for _, session := range sessions {
			c.check(node, session, harness.ExitRevoked)
		}
		c.check(node, "other", harness.ExitActive)
	}
}

// fromOutside calls the port that is published on the machine, with the certificate of the admin and with the URL
// of applications.
func (c *composed) fromOutside() {
	c.Helper()
	dir := c.TempDir()
	args := []string{"check", "--claims", claims("first")}
	for flag, file := range map[string]string{"--tls-ca": "ca.crt", "--tls-cert": "admin.crt", "--tls-key": "admin.key"} {
		c.copyOut("n1", "/secrets/all/admin/"+file, filepath.Join(dir, file))
		args = append(args, flag, filepath.Join(dir, file))
	}
	addr, url := "--addr=https://"+c.published("n1", "7950"), filepath.Join(dir, "revokd.url")
	c.copyOut("n1", "/secrets/all/app/revokd.url", url)
	app := exec.Command(c.binary, "check", "--claims", claims("first"), addr)
	app.Env = []string{"REVOKD_URL_FILE=" + url}
	for name, cmd := range map[string]*exec.Cmd{"admin": exec.Command(c.binary, append(args, addr)...), "app": app} {
		out, err := cmd.CombinedOutput()
		var exit *exec.ExitError
		if !errors.As(err, &exit) || exit.ExitCode() != harness.ExitRevoked {
			c.Fatalf("check from outside as %s: %v: %s", name, err, out)
		}
	}
}

// renew makes new certificates in the volume, as the file says. The nodes take them.
func (c *composed) renew() {
	c.Helper()
	ends := func() string {
		code, out := c.call("n2", "status")
		if code != 0 {
			c.Fatalf("status: exit code %d: %s", code, out)
		}
		_, line, _ := strings.Cut(out, "\ncertificate ")
		line, _, _ = strings.Cut(line, ",")
		return line
	}
	before := ends()
	c.runOnce("setup", "ca", "renew", "/secrets/all")
	for deadline := time.Now().Add(harness.Patience); ends() == before; time.Sleep(time.Second) { // between polls
		if time.Now().After(deadline) {
			c.Fatalf("n2 has not taken its new certificate: %s", before)
		}
	}
}

// cutOff takes n1 off the network. It goes on saying Revoked of what it knows, says Unknown of all else as soon as its view is too old, and acknowledges nothing for a
// quorum; the others go on. Back on the network it catches up.
func (c *composed) cutOff() {
	c.Helper()
	connect := c.disconnect("n1")
	c.revoke("n2", "while-n1-is-cut-off")
	c.check("n3", "while-n1-is-cut-off", harness.ExitRevoked)
	if code, out := c.call("n1", "revoke", "--issuer", harness.Issuer, "--match", "sid=nobody-confirms"); code != 1 {
		c.Fatalf("revoke on n1, which is cut off: exit code %d: %s", code, out)
	}
	c.check("n1", "other", harness.ExitUnknown)
	c.check("n1", "while-n1-is-cut-off", harness.ExitUnknown)
	c.check("n1", "first", harness.ExitRevoked)
	connect()
	c.check("n1", "while-n1-is-cut-off", harness.ExitRevoked)
	c.check("n1", "other", harness.ExitActive)
	c.check("n2", "nobody-confirms", harness.ExitRevoked) // it was durable on n1, and nothing is rolled back
	c.healthy("n1")
}
