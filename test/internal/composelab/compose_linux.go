//go:build long

// Package composelab has the scenarios that the compose file goes through. Each runs on an [Engine]: Docker in
// test/docker, and Linux namespaces in test/compose.
//
// Its relative paths assume that the test runs in a directory directly below test.
package composelab

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/gobuild"
	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/test/internal/harness"
)

// Engine runs the services of the docker-compose.yml in a directory. Its methods do what Docker's commands of the same
// names do. Up returns its error, and the other methods end the test if they fail.
type Engine interface {
	Build() // makes the next Up rebuild the images
	Up() error
	Stop()
	Down() // keeps named volumes
	Start(service string)
	Pause(service string)
	Unpause(service string)
	Kill(service string)
	Disconnect(service string) (connect func())
	RunOnce(service string, args ...string)
	Exec(service string, args ...string) (code int, out string)
	CopyOut(service, from, to string)
	CopyIn(service, from, to string)

	State(service string) string // RunningHealthy, or a description of another state
	ExitCode(service string) int
	Hostname(service string) string
	Logs(service string) string
	Published(service, port string) (addr string)
}

// RunningHealthy is the state of a container that runs and passes its health check.
const RunningHealthy = "running healthy"

// Project is a project of Compose that a test runs.
type Project struct {
	*testing.T
	Engine
	ID      string // the name of the project, and of its image
	CLI     *CLI
	Keyless bool   // the user gives the nodes no key, and marks tokens as verified
	dir     string // a copy of the work tree
	binary  string // the path of revokd, for commands on the host
}

// Nodes are the services of docker-compose.yml that are nodes.
var Nodes = []string{"n1", "n2", "n3"}

// NewProject prepares a project with a name and an image of its own.
func NewProject(t *testing.T, newEngine func(*testing.T, *CLI) Engine) *Project {
	t.Helper()
	c := &Project{T: t, dir: Clone(t), binary: filepath.Join(t.TempDir(), "revokd")}
	c.ID = filepath.Base(c.dir)
	c.CLI = NewCLI(t, c.dir)
	c.Engine = newEngine(t, c.CLI)

	gobuild.Build(t, c.binary, gobuild.Root(t), "-trimpath", "./cmd/revokd")
	if slices.Contains(c.CLI.Command().Env, Prebuilt) {
		c.addBinary()
	}
	return c
}

// Prebuilt is the environment variable with which the image takes bin/revokd, so that Compose pulls nothing. Without
// it, the tests with Docker build from source.
const Prebuilt = "REVOKD_TARGET=prebuilt"

// addBinary installs revokd as bin/revokd of the project, as make build does.
func (c *Project) addBinary() {
	harness.MustRun(c.T, "install", "-D", c.binary, filepath.Join(c.dir, "bin", "revokd"))
}

// Clone returns a copy of the work tree, without what git ignores.
func Clone(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), fmt.Sprint("revokdtest", os.Getpid()))
	harness.MustRun(t, "bash", "-o", "pipefail", "-c", `cd ../.. && mkdir "$0" &&
		git ls-files -zco --exclude-standard | tar --null -T - --mode a+rX -c | tar -xp -C "$0"`, dir)
	return dir
}

// Must ends the test if err is not nil.
func (c *Project) Must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

// UpWith starts the cluster from a shell that has these variables, and waits for the nodes. In a keyless project, it
// checks that they have no key.
func (c *Project) UpWith(env ...string) {
	c.Helper()
	c.up(env...)
	c.expectNoKey(Nodes...)
}

func (c *Project) up(env ...string) {
	c.Helper()
	c.CLI.Env = env
	c.Must(c.Up())
	c.awaitHealthy(Nodes...)
}

// call runs revokd in the container of a node, and returns its exit code and output. It adds no flags for the address
// or the credentials.
func (c *Project) call(node string, args ...string) (code int, out string) {
	c.Helper()
	return c.Exec(node, append([]string{"revokd"}, args...)...)
}

func (c *Project) revoke(node, session string) {
	c.Helper()
	c.do(node, "revoke", "--match", "sid="+session)
}

// claims returns the JSON payload of a newly issued token of a session.
func claims(session string) string {
	now := time.Now().Unix()
	return fmt.Sprintf(`{"iss":%q,"sub":"alice","sid":%q,"iat":%d,"exp":%d}`, harness.Issuer, session, now, now+600)
}

// check waits until revokd check on a node exits with want for a token of the session.
func (c *Project) check(node, session string, want int) {
	c.Helper()
	c.await(node, want, "check", "--claims", claims(session))
}

// do runs a command of revokd once, which must succeed.
func (c *Project) do(node string, args ...string) {
	c.Helper()
	if code, out := c.call(node, args...); code != 0 {
		c.Fatalf("%s on %s: exit code %d, want 0: %s", args, node, code, out)
	}
}

// await repeats a command of revokd until it exits with want.
func (c *Project) await(node string, want int, args ...string) {
	c.Helper()
	c.Must(wait.Poll(2*harness.Patience, 100*time.Millisecond, func() error {
		if code, out := c.call(node, args...); code != want {
			return fmt.Errorf("%s on %s: exit code %d, want %d: %s", args, node, code, want, out)
		}
		return nil
	}))
}

// awaitHealthy waits until the engine reports the nodes as healthy.
func (c *Project) awaitHealthy(nodes ...string) {
	c.Helper()
	for _, node := range nodes {
		c.Must(wait.Poll(2*harness.Patience, 200*time.Millisecond, func() error {
			if state := c.State(node); state != RunningHealthy {
				return fmt.Errorf("State(%s) = %s, want %s", node, state, RunningHealthy)
			}
			return nil
		}))
	}
}

// ClusterStory starts the cluster of docker-compose.yml as a user does. No revocation is lost when a container is
// paused, killed or disconnected, or when all are replaced.
func ClusterStory(c *Project) {
	c.Build()
	if c.Keyless {
		c.UpWith(NoIssuer)
	} else {
		c.UpWith()
	}

	c.revoke("n1", "first")
	for _, node := range Nodes {
		c.check(node, "first", harness.ExitRevoked)
		c.check(node, "other", harness.ExitActive)
	}
	c.expectRevokedOnHost("REVOKD_URL="+c.hostURL(), "--claims", claims("first"))
	if code, out := c.call("n1", "keys", "fingerprint", "list"); code != 0 { // for admins only
		c.Errorf("keys fingerprint list: exit code %d, want 0: %s", code, out)
	}

	c.Pause("n3")
	c.revoke("n1", "while-n3-is-paused")
	c.check("n2", "while-n3-is-paused", harness.ExitRevoked)
	c.Unpause("n3")
	c.check("n3", "while-n3-is-paused", harness.ExitRevoked)
	c.awaitHealthy("n3")

	c.Kill("n2")
	c.revoke("n3", "while-n2-is-dead")
	c.check("n1", "while-n2-is-dead", harness.ExitRevoked)
	c.Start("n2")
	c.awaitHealthy("n2")
	c.check("n2", "while-n2-is-dead", harness.ExitRevoked)
	c.check("n2", "first", harness.ExitRevoked)

	c.cutOff()

	sessions := []string{"first", "while-n3-is-paused", "while-n2-is-dead", "while-n1-is-cut-off"}
	c.Stop()
	for _, node := range Nodes {
		if code := c.ExitCode(node); code != 0 {
			c.Errorf("%s: exit code %d after SIGTERM, want 0", node, code)
		}
	}

	c.Down()
	c.UpWith()
	for _, node := range Nodes {
		for _, session := range sessions {
			c.check(node, session, harness.ExitRevoked)
		}
		c.check(node, "other", harness.ExitActive)
	}
}

// expectRevokedOnHost runs revokd check on the host, with one variable as its environment, and expects a revoked token.
func (c *Project) expectRevokedOnHost(env string, args ...string) {
	c.Helper()
	cmd := exec.Command(c.binary, append([]string{"check"}, args...)...)
	cmd.Env = []string{env}
	if out, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != harness.ExitRevoked {
		c.Fatalf("check on the host: %v: %s; want exit code %d", err, out, harness.ExitRevoked)
	}
}

// cutOff takes n1 off the network, while the other nodes keep working. Writes at n1 fail. It answers Revoked for the
// revocations that it has, and Unknown for other tokens once it is stale. Back on the network it catches up.
func (c *Project) cutOff() {
	c.Helper()
	connect := c.Disconnect("n1")
	c.revoke("n2", "while-n1-is-cut-off")
	c.check("n3", "while-n1-is-cut-off", harness.ExitRevoked)
	if code, out := c.call("n1", "revoke", "--match", "sid=nobody-confirms"); code != 1 {
		c.Fatalf("revoke on n1, which is cut off: exit code %d, want 1: %s", code, out)
	}
	c.check("n1", "other", harness.ExitUnknown)
	c.check("n1", "while-n1-is-cut-off", harness.ExitUnknown)
	c.check("n1", "first", harness.ExitRevoked)

	connect()
	c.check("n1", "while-n1-is-cut-off", harness.ExitRevoked)
	c.check("n1", "other", harness.ExitActive)
	c.check("n2", "nobody-confirms", harness.ExitRevoked) // it was durable on n1, and nothing is rolled back
	c.awaitHealthy("n1")
}
