//go:build long

package deploy_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/gobuild"
	"github.com/revokd/revokd/test/internal/harness"
)

// engine runs the services of the docker-compose.yml in a directory. Its methods do what Docker's commands of the same
// names do. Any other error than that of up ends the test.
type engine interface {
	build() // makes the next up one with --build
	up() error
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
	copyIn(service, from, to string)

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
	dir     string
	cli     *composeCLI
	binary  string // for commands on the host
}

// composeNodes are the services of docker-compose.yml that are nodes.
var composeNodes = []string{"n1", "n2", "n3"}

// newComposed prepares a project with a name and an image of its own.
func newComposed(t *testing.T, newEngine func(*testing.T, *composeCLI) engine) *composed {
	t.Helper()
	c := &composed{T: t, dir: clone(t), binary: filepath.Join(t.TempDir(), "revokd")}
	c.project, c.cli = filepath.Base(c.dir), newComposeCLI(t, c.dir)
	c.engine = newEngine(t, c.cli)
	gobuild.Build(t, c.binary, gobuild.Root(t), "-trimpath", "./cmd/revokd")
	if slices.Contains(c.cli.command().Env, prebuilt) {
		c.addBinary()
	}
	return c
}

// prebuilt makes Compose pull nothing. Without it in the environment, the tests with Docker build from source.
const prebuilt = "REVOKD_TARGET=prebuilt"

// addBinary does what make build does.
func (c *composed) addBinary() {
	mustRun(c.T, "install", "-D", c.binary, filepath.Join(c.dir, "bin", "revokd"))
}

// clone returns a copy of the work tree, without what git ignores.
func clone(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), fmt.Sprint("revokdtest", os.Getpid()))
	mustRun(t, "bash", "-o", "pipefail", "-c", `cd ../.. && mkdir "$0" &&
		git ls-files -zco --exclude-standard | tar --null -T - --mode a+rX -c | tar -xp -C "$0"`, dir)
	return dir
}

func (c *composed) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

// upWith starts the cluster from a shell that has these variables, and waits for the nodes.
func (c *composed) upWith(env ...string) {
	c.Helper()
	c.cli.env = env
	c.must(c.up())
	c.healthy(composeNodes...)
}

// call runs a command of revokd in the container of a node, without flags that say where the node
// is and who calls, and returns its exit code and output.
func (c *composed) call(node string, args ...string) (code int, out string) {
	c.Helper()
	return c.exec(node, append([]string{"revokd"}, args...)...)
}

func (c *composed) revoke(node, session string) {
	c.Helper()
	c.do(node, "revoke", "--match", "sid="+session)
}

// claims are those of a young token of a session.
func claims(session string) string {
	now := time.Now().Unix()
	return fmt.Sprintf(`{"iss":%q,"sub":"alice","sid":%q,"iat":%d,"exp":%d}`, harness.Issuer, session, now, now+600)
}

func (c *composed) check(node, session string, want int) {
	c.Helper()
	c.await(node, want, "check", "--claims", claims(session))
}

// do runs a command of revokd once, which must succeed.
func (c *composed) do(node string, args ...string) {
	c.Helper()
	if code, out := c.call(node, args...); code != 0 {
		c.Fatalf("%s on %s: exit code %d: %s", args, node, code, out)
	}
}

// await repeats a command of revokd until it has an exit code.
func (c *composed) await(node string, want int, args ...string) {
	c.Helper()
	for deadline := time.Now().Add(2 * harness.Patience); ; {
		code, out := c.call(node, args...)
		if code == want {
			return
		}
		if time.Now().After(deadline) {
			c.Fatalf("%s on %s: exit code %d, want %d: %s", args, node, code, want, out)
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

// composeCluster starts the cluster of docker-compose.yml as a user does. Then it takes one container after the other
// away, each in a different way.
func composeCluster(c *composed) {
	c.build()
	c.upWith()

	c.revoke("n1", "first")
	for _, node := range composeNodes {
		c.check(node, "first", harness.ExitRevoked)
		c.check(node, "other", harness.ExitActive)
	}
	c.revokedOnHost("REVOKD_URL="+c.hostURL(), "--claims", claims("first"))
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
	c.upWith()
	for _, node := range composeNodes {
		for _, session := range sessions {
			c.check(node, session, harness.ExitRevoked)
		}
		c.check(node, "other", harness.ExitActive)
	}
}

// revokedOnHost runs revokd check on the machine, with one variable as its environment.
func (c *composed) revokedOnHost(env string, args ...string) {
	c.Helper()
	cmd := exec.Command(c.binary, append([]string{"check"}, args...)...)
	cmd.Env = []string{env}
	if out, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != harness.ExitRevoked {
		c.Fatalf("check on the host: %v: %s", err, out)
	}
}

// A real Prometheus scrapes the nodes of both files, with the user, volumes and command of the profile.
func TestComposeMonitoringInNamespaces(t *testing.T) {
	c := newComposed(t, newNamespaceEngine)
	c.build()
	for _, flags := range [][]string{certificateFlags, nil} {
		c.cli.flags = flags
		c.upWith("COMPOSE_PROFILES=monitoring")
		harness.WaitFor(t, "Prometheus sees three ready nodes", func() error {
			_, out := c.exec("prometheus",
				"/usr/bin/promtool", "query", "instant", "http://127.0.0.1:9090", "sum(revokd_ready)")
			if !strings.Contains(out, "=> 3 ") {
				return errors.New(out)
			}
			return nil
		})
	}
}

// cutOff takes n1 off the network. It goes on saying Revoked of what it knows, says Unknown of all else as soon as its view is too old, and acknowledges nothing for a
// quorum; the others go on. Back on the network it catches up.
func (c *composed) cutOff() {
	c.Helper()
	connect := c.disconnect("n1")
	c.revoke("n2", "while-n1-is-cut-off")
	c.check("n3", "while-n1-is-cut-off", harness.ExitRevoked)
	if code, out := c.call("n1", "revoke", "--match", "sid=nobody-confirms"); code != 1 {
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
