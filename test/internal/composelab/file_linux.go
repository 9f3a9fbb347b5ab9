//go:build long

package composelab

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"
)

// CLI is the program, directory, environment and flags with which Compose is called.
type CLI struct {
	program []string
	Dir     string   // its name is that of the project
	Fixed   []string // variables that keep the project apart from others on the machine
	Env     []string // variables of the user's shell
	Flags   []string // come before the subcommand
}

// NewCLI returns a CLI for the project in dir. It skips the test if Compose is not installed.
func NewCLI(t *testing.T, dir string) *CLI {
	t.Helper()
	fixed := []string{"REVOKD_IMAGE=" + filepath.Base(dir), "REVOKD_PORT=", "REVOKD_PORT2=", "REVOKD_PORT3="}
	for _, program := range [][]string{{"docker", "compose"}, {"docker-compose"}} {
		c := &CLI{program: program, Dir: dir, Fixed: fixed}
		if c.Command("version").Run() == nil {
			return c
		}
	}
	t.Skip("there is neither docker compose nor docker-compose; .ci/run compose installs it")
	return nil
}

// Command returns the command that runs Compose with args.
func (c *CLI) Command(args ...string) *exec.Cmd {
	cmd := exec.Command(c.program[0], slices.Concat(c.program[1:], c.Flags, args)...)
	// COMPOSE_PROJECT_NAME would point the test at the caller's own volumes.
	inherited := slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "COMPOSE_") || strings.HasPrefix(v, "JWT_")
	})
	cmd.Dir = c.Dir
	cmd.Env = slices.Concat(inherited, c.Fixed, c.Env)
	return cmd
}

// Resolve returns the project as Compose 2 or later resolves it, which needs no engine. A key that [File] lacks is
// an error, so that no setting is ignored in silence.
func (c *CLI) Resolve() (file File, err error) {
	var stderr bytes.Buffer
	cmd := c.Command("config")
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return file, fmt.Errorf("%w: %s", err, &stderr)
	}

	strict := yaml.NewDecoder(strings.NewReader(strings.ReplaceAll(string(out), "$$", "$")))
	strict.KnownFields(true)
	err = strict.Decode(&file)
	file.Warnings = stderr.String()
	return file, err
}

// File is the part of the output of "docker compose config" that the engine in test/compose implements.
type File struct {
	Name     string
	Services map[string]Service
	Networks map[string]struct {
		Name string
		IPAM struct{ Config []struct{ Subnet string } }
	}
	Volumes map[string]struct{ Name string }
	Secrets map[string]struct{ Name, File string }
	XNode   any `yaml:"x-node"`
	XTokens any `yaml:"x-tokens"`

	Warnings string // the standard error of the command
}

// Service is a service of a [File].
type Service struct {
	Image       string
	Build       struct{ Context, Dockerfile, Target string }
	Command     []string
	User        string
	Environment map[string]string
	Volumes     []struct {
		Type, Source, Target string
		ReadOnly             bool `yaml:"read_only"`
		Volume               struct{}
		Bind                 any
	}
	Tmpfs   []string
	Secrets []struct{ Source, Target string }
	Ports   []struct {
		Mode, Target, Published, Protocol string
		HostIP                            string `yaml:"host_ip"`
	}
	ExtraHosts  []string `yaml:"extra_hosts"`
	NetworkMode string   `yaml:"network_mode"`
	Networks    map[string]struct {
		Addr string `yaml:"ipv4_address"`
	}
	DependsOn map[string]struct {
		Condition string
		Required  bool
	} `yaml:"depends_on"`
	Healthcheck struct {
		Test              []string
		Interval, Timeout time.Duration
		Retries           int
	}
	StopGracePeriod time.Duration `yaml:"stop_grace_period"`
	ReadOnly        bool          `yaml:"read_only"`
	MemLimit        string        `yaml:"mem_limit"` // shown to the program, but not enforced
	Profiles        []string

	// These are not followed. Programs always run without capabilities and new privileges, and are never restarted.
	CapDrop     []string `yaml:"cap_drop"`
	SecurityOpt []string `yaml:"security_opt"`
	PullPolicy  string   `yaml:"pull_policy"`
	Restart     string
}
