package docs

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// The workflows cannot run here, so they hold no logic: each step calls stages of .ci/run, a target of make, or a
// command of the README. Pull requests run each stage exactly once.
func TestWorkflows(t *testing.T) {
	names := func(file, pattern string) (found []string) {
		content, err := os.ReadFile("../../" + file)
		if err != nil {
			t.Fatal(err)
		}
		runnable, _, _ := strings.Cut(string(content), "\nlane=judging")
		for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(runnable, -1) {
			found = append(found, m[1])
		}
		slices.Sort(found)
		return found
	}
	stages, targets := names(".ci/run", `(?m)^(?:stage|suite) (\S+) `), names("Makefile", `(?m)^([a-z-]+):.*##`)

	var inPullRequests []string
	for _, name := range []string{"pull-request", "nightly", "release"} {
		for _, command := range workflowCommands(t, filepath.Join("../../.github/workflows", name+".yml")) {
			words := strings.Fields(command)
			switch {
			case words[0] == ".ci/run" && name == "pull-request":
				inPullRequests = append(inPullRequests, words[1:]...)
			case command == ".ci/run full":
			case command == "go run ./cmd/revokd demo", strings.HasPrefix(command, "go test ./"):
			case words[0] == "make" && len(words) == 2 && slices.Contains(targets, words[1]):
			default:
				t.Errorf("%s: %q is neither .ci/run, a target of make nor a command of the README", name, command)
			}
		}
	}
	slices.Sort(inPullRequests)
	if !slices.Equal(inPullRequests, stages) {
		t.Errorf("pull requests run\n%v\n.ci/run has\n%v", inPullRequests, stages)
	}
}

// go test ./... leaves out the tests with the tags long and nightly, so each package that has some needs a stage.
func TestEveryLongPackageHasAStage(t *testing.T) {
	tree := os.DirFS("../..")
	tagged := regexp.MustCompile(`^//go:build (?:.* )?(long|nightly)\b`)

	err := fs.WalkDir(tree, ".", func(file string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(file, "_test.go") {
			return err
		}
		tag := tagged.FindStringSubmatch(readPage(t, file))
		if tag == nil {
			return nil
		}

		dir := path.Dir(file)
		script := map[string]string{"long": ".ci/run", "nightly": ".ci/reliability"}[tag[1]]
		stage := regexp.MustCompile(tag[1] + ` \./` + dir + `[\s';]|\nsuite ` + strings.TrimPrefix(dir, "test/") + " ")
		if !stage.MatchString(readPage(t, script)) {
			t.Errorf("%s has the tag %s, want a stage in %s that runs ./%s", file, tag[1], script, dir)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// workflowCommands returns the commands of all steps, once for each value of the job's matrix.
func workflowCommands(t *testing.T, file string) (commands []string) {
	t.Helper()
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var workflow struct {
		Jobs map[string]struct {
			Strategy struct{ Matrix map[string][]string }
			Steps    []struct{ Run string }
		}
	}
	if err := yaml.Unmarshal(content, &workflow); err != nil {
		t.Fatal(err)
	}
	variable := regexp.MustCompile(`\$\{\{ matrix\.(\w+) \}\}`)
	for _, job := range workflow.Jobs {
		for _, step := range job.Steps {
			if m := variable.FindStringSubmatch(step.Run); m != nil {
				for _, value := range job.Strategy.Matrix[m[1]] {
					commands = append(commands, strings.Replace(step.Run, m[0], value, 1))
				}
			} else if step.Run != "" {
				commands = append(commands, step.Run)
			}
		}
	}
	if len(commands) == 0 {
		t.Fatalf("%s runs nothing", file)
	}
	return commands
}
