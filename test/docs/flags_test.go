package docs

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/testkit/reference"
	"github.com/revokd/revokd/test/internal/manifest"
)

// flagsOf returns the flags of the commands, by the words that call them.
func flagsOf() map[string]map[string]bool {
	all := map[string]map[string]bool{}
	var walk func(cmd *cobra.Command, path string)
	walk = func(cmd *cobra.Command, path string) {
		cmd.InitDefaultHelpFlag()
		flags := map[string]bool{}
		cmd.Flags().VisitAll(func(f *pflag.Flag) { flags[f.Name] = true })
		all[path] = flags
		for _, sub := range cmd.Commands() {
			walk(sub, strings.TrimSpace(path+" "+sub.Name()))
		}
	}
	walk(manifest.NewRoot(), "")
	return all
}

var (
	commandLine = regexp.MustCompile(`(?m)\brevokd((?: [a-z]+)+)((?: [^\n|)#` + "`" + `]*)?)`)
	longFlag    = regexp.MustCompile(`(?:^|\s)--([a-z][a-z-]*)`)
)

// wrongFlags returns the flags of command lines in a text that their command does not have.
func wrongFlags(text string, known map[string]map[string]bool) (wrong []string, found int) {
	text = strings.ReplaceAll(text, "\\\n", " ")
	for _, m := range commandLine.FindAllStringSubmatch(text, -1) {
		path := ""
		for _, word := range strings.Fields(m[1]) {
			next := strings.TrimSpace(path + " " + word)
			if known[next] == nil {
				break
			}
			path = next
		}
		if path == "" {
			continue // prose
		}

		for _, f := range longFlag.FindAllStringSubmatch(m[2], -1) {
			found++
			if !known[path][f[1]] {
				wrong = append(wrong, "revokd "+path+" has no --"+f[1])
			}
		}
	}
	return wrong, found
}

// The command lines in the documents use only flags that their commands have.
func TestFlagsInDocuments(t *testing.T) {
	known := flagsOf()
	for _, pattern := range []string{
		"*.md", "docs/*.md", "docs/guide/*.md", "docs/operations/*.md", "docs/api/*.md", "docs/reference/*.md",
	} {
		paths, err := filepath.Glob(filepath.Join("..", "..", pattern))
		if err != nil {
			t.Fatal(err)
		}
		all := 0
		for _, path := range paths {
			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			wrong, found := wrongFlags(string(text), known)
			all += found
			for _, w := range wrong {
				t.Errorf("%s uses an unknown flag: %s", path, w)
			}
		}
		if all == 0 {
			t.Errorf("%s: no flag found: the test reads nothing", pattern)
		}
	}

	// The check itself finds misspelled flags.
	if wrong, _ := wrongFlags("`revokd revoke --tokn x` and revokd dev token --sub a --sbu b", known); len(wrong) != 2 {
		t.Errorf("wrongFlags = %q, want --tokn and --sbu", wrong)
	}
}

var inExample = regexp.MustCompile(`(?m)^  (revokd|T=|# |until|\(umask)`)

// The help of every command has examples, except for groups of commands and those that cobra adds.
func TestExamplesInHelp(t *testing.T) {
	for path := range flagsOf() {
		switch strings.TrimPrefix(path, "completion ") {
		case "completion", "bash", "zsh", "fish", "powershell", "ca", "ca issue", "config", "credentials", "dev", "journal", "audit":
			continue
		}
		code, help, stderr := command(nil, append(strings.Fields(path), "--help")...)
		_, examples, found := strings.Cut(help, "\nExamples:\n")
		if code != cmdutil.ExitOK || stderr != "" || !found || !inExample.MatchString(examples) {
			t.Errorf("revokd %s --help: exit code %d, want 0 and examples: %s%s", path, code, help, stderr)
		}
	}
}

var (
	flagInHelp     = regexp.MustCompile(`^ {6}--([a-z-]+)`)
	defaultInUsage = regexp.MustCompile(`^(.*) \(default:? (.*)\)$`)
)

// The page of settings has every flag of the agent with its default and usage, in the groups of --help.
func TestSettingsInTheManual(t *testing.T) {
	const page = "docs/operations/settings.md"
	agent, _, err := manifest.NewRoot().Find([]string{"agent"})
	if err != nil {
		t.Fatal(err)
	}
	_, help, _ := command(nil, "agent", "--help")
	_, help, _ = strings.Cut(help, "\nUsage:\n")

	tables := reference.Tables{}
	for group := range strings.SplitSeq(help, "\n\n") {
		title, lines, _ := strings.Cut(group, ":\n")
		for line := range strings.Lines(lines) {
			if m := flagInHelp.FindStringSubmatch(line); m != nil {
				tables.Add(title, flagCells(agent.Flag(m[1]))...)
			}
		}
	}
	tables.Want(t, "../../"+page, *updateDocs, "Flag", "Description")

	// A flag that --help hides would have no row.
	var flags []string
	agent.Flags().VisitAll(func(f *pflag.Flag) { flags = append(flags, "--"+f.Name) })
	sameNames(t, page, firstColumn(readPage(t, page)), flags)
}

// flagCells returns a flag's name, and its description with the default. If a zero value means the default, the usage
// names that.
func flagCells(f *pflag.Flag) []string {
	usage, value := f.Usage, "none"
	if !slices.Contains([]string{"", "0", "0s", "[]", "false"}, f.DefValue) {
		value = f.DefValue
	} else if m := defaultInUsage.FindStringSubmatch(usage); m != nil {
		usage, value = m[1], m[2]
	}

	usage = reference.Markdown(usage)
	if value != "none" {
		usage += ". Default: " + reference.Markdown(value)
	}
	return []string{"`--" + f.Name + "`", strings.ToUpper(usage[:1]) + usage[1:]}
}

// Every test that docs/contributing/guarantees-and-tests.md names exists.
func TestPromises(t *testing.T) {
	text, err := os.ReadFile("../../docs/contributing/guarantees-and-tests.md")
	if err != nil {
		t.Fatal(err)
	}
	names := map[string]bool{} // true: found
	for _, name := range regexp.MustCompile("`(Test[A-Za-z]+)`").FindAllStringSubmatch(string(text), -1) {
		names[name[1]] = false
	}
	if len(names) < 10 {
		t.Fatalf("the page names %d tests, want at least 10", len(names))
	}

	declared := regexp.MustCompile(`(?m)^func (Test\w+)\(`)
	err = filepath.WalkDir("../..", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := os.ReadFile(path)
		for _, m := range declared.FindAllStringSubmatch(string(source), -1) {
			if _, named := names[m[1]]; named {
				names[m[1]] = true
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	for name, found := range names {
		if !found {
			t.Errorf("docs/contributing/guarantees-and-tests.md names %s, which does not exist", name)
		}
	}
}
