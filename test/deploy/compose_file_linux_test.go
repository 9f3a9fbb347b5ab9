//go:build long

package deploy_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/revokd/revokd/test/internal/harness"
)

// composeFile is the part of the format of Compose that [namespaceEngine] follows.
type composeFile struct {
	Version  string
	Services map[string]composeService
	Networks map[string]struct {
		IPAM struct{ Config []struct{ Subnet string } }
	}
	Volumes map[string]struct{}
	Secrets map[string]struct{ File string }
}

type composeService struct {
	Image       string
	Build       struct{ Context, Target string }
	Command     []string
	Environment map[string]string
	Volumes     []string
	Secrets     []string
	Ports       []string
	NetworkMode string `yaml:"network_mode"`
	Networks    map[string]struct {
		Addr string `yaml:"ipv4_address"`
	}
	DependsOn   map[string]struct{ Condition string } `yaml:"depends_on"`
	Healthcheck struct {
		Test              []string
		Interval, Timeout time.Duration
		Retries           int
	}
	StopGracePeriod time.Duration `yaml:"stop_grace_period"`
	ReadOnly        bool          `yaml:"read_only"`
	MemLimit        string        `yaml:"mem_limit"` // shown to the program, but not enforced

	// These are not followed. Programs always run without capabilities and new privileges, and are never restarted.
	CapDrop     []string `yaml:"cap_drop"`
	SecurityOpt []string `yaml:"security_opt"`
	Restart     string
}

var composeVariable = regexp.MustCompile(`\$\{(\w+)(:?-)?([^}]*)\}`)

// parseCompose reads the services that start without a profile. A key that composeFile lacks is an error, so that no
// setting is ignored in silence.
func parseCompose(text string, env map[string]string) (file composeFile, err error) {
	text = composeVariable.ReplaceAllStringFunc(text, func(variable string) string {
		m := composeVariable.FindStringSubmatch(variable)
		if value, set := env[m[1]]; value != "" || set && m[2] == "-" {
			return value
		}
		return m[3]
	})
	var all map[string]any
	if err := yaml.Unmarshal([]byte(text), &all); err != nil {
		return file, err
	}
	maps.DeleteFunc(all, func(key string, _ any) bool { return strings.HasPrefix(key, "x-") })
	services, _ := all["services"].(map[string]any)
	for name, s := range services {
		service, _ := s.(map[string]any)
		if context, short := service["build"].(string); short {
			service["build"] = map[string]string{"context": context}
		}
		if service["profiles"] != nil {
			delete(services, name)
		}
	}
	rest, err := yaml.Marshal(all)
	if err != nil {
		return file, err
	}
	strict := yaml.NewDecoder(bytes.NewReader(rest))
	strict.KnownFields(true)
	err = strict.Decode(&file)
	return file, err
}

func TestParseCompose(t *testing.T) {
	const text = `
x-base: &base {image: "${EMPTY:-a} ${EMPTY-b} ${UNSET-c} ${SET:-d} ${UNSET}."}
services:
  one: {<<: *base, build: dir}
  two: {profiles: [more], privileged: true}
`
	file, err := parseCompose(text, map[string]string{"EMPTY": "", "SET": "set"})
	one := file.Services["one"]
	if err != nil || len(file.Services) != 1 || one.Image != "a  c set ." || one.Build.Context != "dir" {
		t.Errorf("%+v, %v", file, err)
	}
	_, err = parseCompose("services: {one: {privileged: true}}", nil)
	if err == nil || !strings.Contains(err.Error(), "privileged") {
		t.Errorf("an unknown key: %v", err)
	}
}

// image is what a stage of a Dockerfile makes.
type image struct {
	root            string
	env, volumes    []string
	entrypoint, cmd []string
	uid, gid        uint32
}

// buildImage makes root the file system of a stage that begins FROM scratch. Without a target that is the last stage.
func buildImage(t *testing.T, context, target, root string) *image {
	t.Helper()
	stages := strings.Split("\n"+harness.ReadFile(t, filepath.Join(context, "Dockerfile")), "\nFROM ")[1:]
	if target != "" {
		stages = slices.DeleteFunc(stages, func(stage string) bool {
			return !strings.HasPrefix(stage, "scratch AS "+target+"\n")
		})
	}
	if len(stages) == 0 || !strings.HasPrefix(stages[len(stages)-1], "scratch") {
		t.Fatalf("the Dockerfile in %s has no stage %q that begins FROM scratch", context, target)
	}
	mustRun(t, "install", "-d", root)
	img := &image{root: root}
	for _, line := range strings.Split(stages[len(stages)-1], "\n")[1:] {
		if err := img.follow(t, context, line); err != nil {
			t.Fatalf("Dockerfile: %s: %v", line, err)
		}
	}
	return img
}

// follow does what a line of a Dockerfile says.
func (img *image) follow(t *testing.T, context, line string) (err error) {
	if line == "" || line[0] == '#' {
		return nil
	}
	instruction, rest, _ := strings.Cut(line, " ")
	words := strings.Fields(rest)
	switch instruction {
	case "COPY":
		owner, named := strings.CutPrefix(words[0], "--chown=")
		if named {
			words = words[1:]
		} else {
			owner = "0:0"
		}
		if len(words) != 2 {
			return fmt.Errorf("want a source and a destination, not %q", words)
		}
		to := filepath.Join(img.root, words[1])
		mustRun(t, "install", "-d", filepath.Dir(to))
		mustRun(t, "cp", "-aT", filepath.Join(context, words[0]), to)
		mustRun(t, "chown", "-R", owner, to)
	case "ENV":
		img.env = append(img.env, words...)
	case "VOLUME":
		img.volumes = append(img.volumes, words...)
	case "USER":
		_, err = fmt.Sscanf(rest, "%d:%d", &img.uid, &img.gid)
	case "ENTRYPOINT":
		err = json.Unmarshal([]byte(rest), &img.entrypoint)
	case "CMD":
		err = json.Unmarshal([]byte(rest), &img.cmd)
	default:
		err = fmt.Errorf("the test does not know %s", instruction)
	}
	return err
}

func mustRun(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", strings.Join(args, " "), err, out)
	}
}

// writePublic writes a file that every user can reach and read, whatever the umask is.
func writePublic(t *testing.T, path, text string) {
	t.Helper()
	mustRun(t, "install", "-D", "-m", "644", os.DevNull, path)
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}
