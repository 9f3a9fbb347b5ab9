//go:build long

package deploy_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"
)

// composeCLI is how a user calls Compose.
type composeCLI struct {
	program []string
	dir     string   // its name is that of the project
	fixed   []string // variables that keep the project apart from others on the machine
	env     []string // variables of the user's shell
	flags   []string
}

// certificateFlags select the compose file of earlier releases.
var certificateFlags = []string{"--project-directory", ".", "-f", "deploy/compose/certificates.yml"}

func newComposeCLI(t *testing.T, dir string) *composeCLI {
	t.Helper()
	fixed := []string{"REVOKD_IMAGE=" + filepath.Base(dir), "REVOKD_PORT=", "REVOKD_PORT2=", "REVOKD_PORT3="}
	for _, program := range [][]string{{"docker", "compose"}, {"docker-compose"}} {
		c := &composeCLI{program: program, dir: dir, fixed: fixed}
		if c.command("version").Run() == nil {
			return c
		}
	}
	t.Skip("there is neither docker compose nor docker-compose; .ci/run compose installs it")
	return nil
}

func (c *composeCLI) command(args ...string) *exec.Cmd {
	cmd := exec.Command(c.program[0], slices.Concat(c.program[1:], c.flags, args)...)
	// COMPOSE_PROJECT_NAME would point the test at the caller's own volumes.
	inherited := slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "COMPOSE_") || strings.HasPrefix(v, "JWT_")
	})
	cmd.Dir, cmd.Env = c.dir, slices.Concat(inherited, c.fixed, c.env)
	return cmd
}

// resolve returns the project as Compose 2 or later resolves it, which needs no engine. A key that composeFile lacks is
// an error, so that no setting is ignored in silence.
func (c *composeCLI) resolve() (file composeFile, err error) {
	var stderr bytes.Buffer
	cmd := c.command("config")
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return file, fmt.Errorf("%w: %s", err, &stderr)
	}
	strict := yaml.NewDecoder(strings.NewReader(strings.ReplaceAll(string(out), "$$", "$")))
	strict.KnownFields(true)
	err = strict.Decode(&file)
	file.warnings = stderr.String()
	return file, err
}

// composeFile is the part of the output of "docker compose config" that [namespaceEngine] follows.
type composeFile struct {
	Name     string
	Services map[string]composeService
	Networks map[string]struct {
		Name string
		IPAM struct{ Config []struct{ Subnet string } }
	}
	Volumes map[string]struct{ Name string }
	Secrets map[string]struct{ Name, File string }
	XNode   any `yaml:"x-node"`
	XTokens any `yaml:"x-tokens"`

	warnings string
}

type composeService struct {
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

// TestComposeFiles checks what Compose makes of the two files with their defaults.
func TestComposeFiles(t *testing.T) {
	cli := newComposeCLI(t, clone(t))
	cli.fixed = []string{"COMPOSE_PROFILES=monitoring", "REVOKD_TARGET="}
	resolve := func() composeFile {
		file, err := cli.resolve()
		if err != nil || file.warnings != "" || file.Services["setup"].Build.Target != "source" {
			t.Fatalf("%s: %v %s; it builds %+v", cli.flags, err, file.warnings, file.Services["setup"].Build)
		}
		for _, mount := range slices.Concat(file.Services["prometheus"].Volumes, file.Services["grafana"].Volumes) {
			if _, err := os.Stat(mount.Source); mount.Type == "bind" && err != nil {
				t.Error(err)
			}
		}
		for _, name := range append([]string{"setup"}, composeNodes...) {
			if got := file.Services[name].Tmpfs; !slices.Contains(got, "/var/lib/revokd") {
				t.Errorf("%s: the tmpfs of %s is %q, want the image's VOLUME", cli.flags, name, got)
			}
		}
		return file
	}
	file := resolve()
	var ports []string
	for _, name := range composeNodes {
		node := file.Services[name]
		ports = append(ports, node.Ports[0].HostIP+":"+node.Ports[0].Published)
		if node.Environment["REVOKD_FIRST_VOTERS"] != "n1,n2,n3" || node.Networks["default"].Addr != "" {
			t.Errorf("%s has no named voters, or a fixed address", name)
		}
		for variable := range file.Services["setup"].Environment {
			if _, ok := node.Environment[variable]; !ok {
				t.Errorf("a change of %s does not restart %s", variable, name)
			}
		}
	}
	headerCommand(t, "url --nodes "+strings.Join(ports, ","))

	cli.flags = certificateFlags
	if former := resolve(); !reflect.DeepEqual(former.Volumes, file.Volumes) {
		t.Errorf("the two files have different volumes: %v, %v", former.Volumes, file.Volumes)
	}
	cli.flags = certificateFlags[2:]
	if _, err := cli.resolve(); err == nil || !strings.Contains(err.Error(), "--project-directory") {
		t.Errorf("without --project-directory, the cluster would start on empty volumes: %v", err)
	}
}
