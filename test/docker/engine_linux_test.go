//go:build long

package docker_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/revokd/revokd/test/internal/composelab"
)

// dockerEngine runs a project with Docker Compose.
type dockerEngine struct {
	*testing.T
	*composelab.CLI
	project string
	rebuild bool
	ids     map[string]string // of the containers, by service
}

// newDockerEngine gives the project a network of its own. REVOKD_NET, the first three bytes of the addresses, chooses
// another network. A machine without an engine is the only reason to skip. The end of the test removes containers,
// network, volumes and image.
func newDockerEngine(t *testing.T, cli *composelab.CLI) composelab.Engine {
	t.Helper()
	c := &dockerEngine{T: t, CLI: cli, project: filepath.Base(cli.Dir), ids: map[string]string{}}
	if out, err := exec.Command("docker", "info", "--format", "{{.ServerVersion}}").CombinedOutput(); err != nil {
		t.Skipf("no Docker Engine answers: %v: %s", err, out)
	}
	c.sweep()

	network := os.Getenv("REVOKD_NET")
	if network == "" {
		network = fmt.Sprintf("172.29.%d", 80+os.Getpid()%160)
	}
	c.Fixed = append(c.Fixed, "REVOKD_NET="+network)
	t.Cleanup(c.remove)
	return c
}

func (c *dockerEngine) Build() { c.rebuild = true }

func (c *dockerEngine) Up() error {
	args := []string{"up", "--wait"}
	if strings.HasPrefix(c.try("version", "--short"), "1.") { // it has no --wait
		args[1] = "-d"
	}
	if c.rebuild {
		args = append(args, "--build")
	}
	c.rebuild = false
	clear(c.ids)

	out, err := c.Command(args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

func (c *dockerEngine) Stop() { c.run("stop") }

func (c *dockerEngine) Start(service string) { c.run("start", service) }

func (c *dockerEngine) Pause(service string) { c.run("pause", service) }

func (c *dockerEngine) Unpause(service string) { c.run("unpause", service) }

func (c *dockerEngine) Kill(service string) { c.docker("kill", "--signal", "KILL", c.id(service)) }

func (c *dockerEngine) Down() {
	c.run("down")
	clear(c.ids)
}

func (c *dockerEngine) RunOnce(service string, args ...string) {
	c.run(append([]string{"run", "--rm", service}, args...)...)
}

func (c *dockerEngine) Exec(service string, args ...string) (code int, out string) {
	// docker exec does what docker-compose exec does, without the second that the latter takes to start.
	cmd := exec.Command("docker", append([]string{"exec", c.id(service)}, args...)...)
	text, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		c.Fatalf("docker exec in %s does not start: %v", service, err)
	}
	return cmd.ProcessState.ExitCode(), string(text)
}

func (c *dockerEngine) State(service string) string {
	return c.inspect(service, "{{.State.Status}} {{.State.Health.Status}}")
}

func (c *dockerEngine) ExitCode(service string) int {
	code, err := strconv.Atoi(c.inspect(service, "{{.State.ExitCode}}"))
	if err != nil {
		c.Fatal(err)
	}
	return code
}

func (c *dockerEngine) Hostname(service string) string {
	return c.inspect(service, "{{.Config.Hostname}}")
}

func (c *dockerEngine) Logs(service string) string { return c.try("logs", "--no-color", service) }

func (c *dockerEngine) CopyOut(service, from, to string) { c.docker("cp", c.id(service)+":"+from, to) }

func (c *dockerEngine) CopyIn(service, from, to string) { c.docker("cp", from, c.id(service)+":"+to) }

func (c *dockerEngine) Published(service, port string) string {
	_, port, _ = strings.Cut(c.docker("port", c.id(service), port+"/tcp"), ":")
	return "127.0.0.1:" + port
}

func (c *dockerEngine) Disconnect(service string) (connect func()) {
	network := c.project + "_default"
	c.docker("network", "disconnect", network, c.id(service))
	// The default network takes no --ip. The container gets the lowest free address, which is the one that it had.
	return func() { c.docker("network", "connect", "--alias", service, network, c.id(service)) }
}

func (c *dockerEngine) inspect(service, format string) string {
	c.Helper()
	return c.docker("inspect", "--format", format, c.id(service))
}

// sweep removes the containers, volumes, networks and images of earlier test processes that were killed.
func (c *dockerEngine) sweep() {
	for project := range strings.FieldsSeq(c.docker("ps", "-a", "--format", `{{.Label "com.docker.compose.project"}}`)) {
		text, ours := strings.CutPrefix(project, "revokdtest")
		pid, err := strconv.Atoi(text)
		if !ours || err != nil || !errors.Is(unix.Kill(pid, 0), unix.ESRCH) {
			continue
		}
		for _, kind := range []struct{ list, remove []string }{
			{[]string{"ps", "-aq", "--filter", "label=com.docker.compose.project=" + project}, []string{"rm", "-f"}},
			{[]string{"volume", "ls", "-q", "--filter", "name=" + project + "_"}, []string{"volume", "rm"}},
			{[]string{"network", "ls", "-q", "--filter", "name=" + project + "_"}, []string{"network", "rm"}},
		} {
			if left := strings.Fields(c.docker(kind.list...)); len(left) > 0 {
				_ = exec.Command("docker", slices.Concat(kind.remove, left)...).Run() // another sweep may be at it too
			}
		}
		_ = exec.Command("docker", "rmi", project).Run()
	}
}

// remove deletes the project, and fails the test if a container, volume or network is left.
func (c *dockerEngine) remove() {
	if c.Failed() {
		c.Log(c.try("logs", "--no-color", "--tail", "40"))
	}

	c.run("down", "--volumes", "--remove-orphans", "--timeout", "5")
	c.docker("rmi", c.project)
	// Only one test builds an application, and Compose 1 names its image differently.
	_ = exec.Command("docker", "rmi", c.project+"-app", c.project+"_app").Run()
	// After an upgrade, down leaves the network of the other compose file.
	c.docker("network", "prune", "--force", "--filter", "label=com.docker.compose.project="+c.project)

	for _, list := range [][]string{
		{"ps", "-aq", "--filter", "label=com.docker.compose.project=" + c.project},
		{"volume", "ls", "-q", "--filter", "name=" + c.project + "_"},
		{"network", "ls", "-q", "--filter", "name=" + c.project + "_"},
	} {
		if left := c.docker(list...); left != "" {
			c.Errorf("docker %s = %s, want nothing", strings.Join(list, " "), left)
		}
	}
}

// run runs docker-compose.
func (c *dockerEngine) run(args ...string) {
	c.Helper()
	if out, err := c.Command(args...).CombinedOutput(); err != nil {
		c.Fatalf("docker-compose %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// try runs docker-compose and returns its output, followed by the error if it fails.
func (c *dockerEngine) try(args ...string) string {
	out, err := c.Command(args...).CombinedOutput()
	if err != nil {
		return fmt.Sprintf("%s\n%v", out, err)
	}
	return string(out)
}

// docker runs docker and returns what it prints.
func (c *dockerEngine) docker(args ...string) string {
	c.Helper()
	out, err := exec.Command("docker", args...).CombinedOutput()
	if err != nil {
		c.Fatalf("docker %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

// id returns the id of a service's container.
func (c *dockerEngine) id(service string) string {
	c.Helper()
	if id := c.ids[service]; id != "" {
		return id
	}
	id := c.docker("ps", "-aq", "--filter", "label=com.docker.compose.project="+c.project, "--filter", "label=com.docker.compose.service="+service)
	if id == "" || strings.Contains(id, "\n") {
		c.Fatalf("%s has the containers %q, want exactly one", service, id)
	}
	c.ids[service] = id
	return id
}
