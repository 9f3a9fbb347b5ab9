package docs

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/agentproc"
)

// TestFirstRevocation runs the examples of the README against a real agent, without a shell. TestDocs, which
// has the tag long, runs them and those of all other pages in bash.
func TestFirstRevocation(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(filepath.Join("..", "..", "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	blocks, err := examples(string(text))
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	term := &terminal{t: t, dir: t.TempDir(), env: docsEnv(t, t.TempDir()), vars: map[string]string{}}
	revoked := false
	for _, block := range blocks {
		for i, line := range block.lines {
			if line == "" || strings.HasPrefix(line, "#") {
				continue
			}
			code, out := term.run(ctx, line)
			wantCode, wantTexts := expectations(block.lines[i+1:])
			if strconv.Itoa(code) != wantCode {
				t.Fatalf("README.md:%d: exit code %d, want %s:\n%s", block.line+i, code, wantCode, out)
			}
			for _, want := range wantTexts {
				if !strings.Contains(out, want) {
					t.Errorf("README.md:%d: no %q in the output:\n%s", block.line+i, want, out)
				}
				revoked = revoked || want == "revoked"
			}
		}
	}

	if !revoked {
		t.Error("no example of the README shows a revoked token")
	}
}

// The README stays short, and its first screen says what revokd is before it sends the reader elsewhere.
func TestReadmeIsShort(t *testing.T) {
	text, err := os.ReadFile(filepath.Join("..", "..", "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	prose := regexp.MustCompile("(?s)```.*?```|<!--.*?-->").ReplaceAllString(string(text), "")
	if words := len(strings.Fields(prose)); words > 850 {
		t.Errorf("the README has %d words outside code, want at most 850", words)
	}
	if first, _, _ := strings.Cut(prose, "\n## "); strings.Count(first, "](") > 6 {
		t.Errorf("the README's first screen has %d links, want at most 6", strings.Count(first, "]("))
	}
}

// The README's lines for a Go service are those of the guide's program, which a test runs.
func TestReadmeQuotesGoGuide(t *testing.T) {
	root := filepath.Join("..", "..")
	readme, err := os.ReadFile(filepath.Join(root, "README.md"))
	guide, guideErr := os.ReadFile(filepath.Join(root, "docs", "guide", "go.md"))
	if err != nil || guideErr != nil {
		t.Fatal(err, guideErr)
	}

	_, block, _ := strings.Cut(string(readme), "```go\n")
	block, _, _ = strings.Cut(block, "```")
	if block == "" {
		t.Fatal("the README has no block of Go")
	}
	for line := range strings.Lines(block) {
		if code, _, _ := strings.Cut(line, "//"); !strings.Contains(string(guide), strings.TrimSpace(code)) {
			t.Errorf("the Go guide lacks the README's line %s", line)
		}
	}
}

// expectations returns the exit code and the output that the comments at the start of lines ask for.
func expectations(lines []string) (code string, texts []string) {
	code = "0"
	for _, line := range lines {
		if !strings.HasPrefix(line, "#") {
			break
		}
		if text, ok := strings.CutPrefix(line, "# -> "); ok {
			texts = append(texts, text)
		}
		if n, ok := strings.CutPrefix(line, "# exit "); ok {
			code = n
		}
	}
	return code, texts
}

// terminal interprets the few shell commands of the README and the guides. Any other command fails the test.
type terminal struct {
	t    *testing.T
	dir  string
	env  []string
	vars map[string]string
	url  string // of the agent, once it runs
}

var (
	assignment = regexp.MustCompile(`^(\w+)=\$\((.*)\)$`)
	wordPart   = regexp.MustCompile(`'[^']*'|"[^"]*"|[^\s'"]+`)
	shellWord  = regexp.MustCompile(`(?:` + wordPart.String() + `)+`)
)

// run runs a line, and returns its exit code and standard output.
func (term *terminal) run(ctx context.Context, line string) (code int, out string) {
	line, _, _ = strings.Cut(line, " # ")
	if m := assignment.FindStringSubmatch(strings.TrimSpace(line)); m != nil {
		code, out = term.run(ctx, m[2])
		term.vars[m[1]] = strings.TrimRight(out, "\n")
		return code, ""
	}

	switch words := term.split(line); {
	case len(words) == 1 && strings.Contains(words[0], "="):
		name, value, _ := strings.Cut(words[0], "=")
		term.vars[name] = value
	case len(words) == 3 && words[0] == "echo" && strings.HasPrefix(words[2], ">"):
		term.check(os.WriteFile(filepath.Join(term.dir, words[2][1:]), []byte(words[1]+"\n"), 0o644))
	case strings.HasPrefix(line, "revokd agent "):
		term.startAgent(ctx, words)
	case term.url == "": // it would call the default port
		term.t.Fatalf("%q comes before the start of an agent", line)
	case words[0] == "revokd":
		return term.revokd(ctx, words[1:])
	default:
		term.t.Fatalf("the test does not know what %q is", line)
	}
	return 0, ""
}

// split returns the words of a line, with variables expanded and quotes removed.
func (term *terminal) split(line string) (words []string) {
	for _, word := range shellWord.FindAllString(line, -1) {
		words = append(words, wordPart.ReplaceAllStringFunc(word, func(part string) string {
			if part[0] == '\'' {
				return strings.Trim(part, "'")
			}
			return os.Expand(strings.Trim(part, `"`), func(name string) string { return term.vars[name] })
		}))
	}
	return words
}

func (term *terminal) startAgent(ctx context.Context, words []string) {
	args := append(words, "--api-addr", "127.0.0.1:0")
	agent, err := agentproc.Start(ctx, agentproc.Config{Args: args, Env: term.env, Dir: term.dir})
	term.check(err)
	term.t.Cleanup(agent.Kill)
	term.url = agent.URL
}

func (term *terminal) revokd(ctx context.Context, args []string) (code int, out string) {
	var stdout bytes.Buffer
	cmd := exec.CommandContext(ctx, "revokd", args...)
	cmd.Dir, cmd.Env = term.dir, append(term.env, "REVOKD_ADDR="+term.url)
	cmd.Stdout, cmd.Stderr = &stdout, term.t.Output()
	if err := cmd.Run(); cmd.ProcessState == nil {
		term.t.Fatalf("starting revokd %q: %v", args, err)
	}
	return cmd.ProcessState.ExitCode(), stdout.String()
}

func (term *terminal) check(err error) {
	term.t.Helper()
	if err != nil {
		term.t.Fatal(err)
	}
}
