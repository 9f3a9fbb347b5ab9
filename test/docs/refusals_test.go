package docs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/cli/cmdutil"
)

const cliDir = "../../internal/cli/"

var (
	refusalRow = regexp.MustCompile(`(?m)^\| ([^|]+) \| exit code ([12]) \|`)
	letters    = regexp.MustCompile(`[a-z]{2}`)
)

// TestRefusals: a script, or another test, produces each phrase of the table in docs/api/refusals.md that has an
// exit code, and the table has words of every message.
func TestRefusals(t *testing.T) {
	t.Parallel() // it waits for timeouts and retries
	doc, err := os.ReadFile("../../docs/api/refusals.md")
	if err != nil {
		t.Fatal(err)
	}
	said := refusalsInScripts(t)
	refusalsWithoutNode(t, said)
	lists, err := os.ReadFile(cliDir + "fromfile_test.go") // interrupts a list
	if err != nil {
		t.Fatal(err)
	}
	said["1"] += string(lists)
	var documented []string
	for _, row := range refusalRow.FindAllStringSubmatch(string(doc), -1) {
		for _, span := range codeSpan.FindAllStringSubmatch(row[1], -1) {
			words, code := span[1], row[2]
			documented = append(documented, words)
			if !strings.Contains(said[code], words) {
				t.Errorf("no test has %q with exit code %s", words, code)
			}
		}
	}
	for _, text := range messages(t) {
		known := strings.Contains(text, "%w") || !letters.MatchString(text) // another message is in it
		for _, words := range documented {
			known = known || strings.Contains(text, words)
		}
		if !known {
			t.Errorf("docs/api/refusals.md has no row for %q", text)
		}
	}
}

// refusalsInScripts returns, by exit code, what the scripts expect on stderr.
func refusalsInScripts(t *testing.T) map[string]string {
	t.Helper()
	files, err := filepath.Glob(cliDir + "testdata/script/*.txtar")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scripts: %v", err)
	}
	said := map[string]string{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		code := ""
		for line := range strings.Lines(string(text)) {
			if expected, ok := strings.CutPrefix(line, "stderr "); ok {
				said[code] += strings.ReplaceAll(expected, `\`, "")
			} else if rest, ok := strings.CutPrefix(line, "exits "); ok {
				code, _, _ = strings.Cut(rest, " ")
			} else if !strings.HasPrefix(line, "!") && !strings.HasPrefix(line, "stdout ") {
				code = ""
			}
		}
	}
	return said
}

// refusalsWithoutNode adds what commands say to addresses where no node is, and to files that they cannot use.
func refusalsWithoutNode(t *testing.T, said map[string]string) {
	t.Helper()
	other := httptest.NewServer(http.NotFoundHandler())
	defer other.Close()
	web := httptest.NewUnstartedServer(http.NotFoundHandler())
	web.Config.Protocols = new(http.Protocols)
	web.Config.Protocols.SetUnencryptedHTTP2(true)
	web.Start()
	defer web.Close()
	ends := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer ends.Close()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	dir := t.TempDir()
	for name, text := range map[string]string{
		"old.json": "{\"sub\":\"\xcf\xe5\xf2\xf0\"}", "large.json": strings.Repeat(" ", cmdutil.MaxInput+1),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, line := range []string{
		"1 status --addr " + other.URL,
		"1 health --addr " + web.URL,
		"1 dev token --addr " + web.URL,
		"1 status --timeout 1s --addr " + ends.URL,
		"1 status --timeout 100ms --addr " + silent.Addr().String(),
		"1 revoke --user 1 --timeout 100ms --addr " + silent.Addr().String(),
		"1 check --claims @old.json",
		"2 check --claims @large.json",
	} {
		words := strings.Fields(line)
		if name, ok := strings.CutPrefix(words[len(words)-1], "@"); ok {
			words[len(words)-1] = "@" + filepath.Join(dir, name) // only now, because dir may contain spaces
		}
		code, _, stderr := command(nil, words[1:]...)
		if strconv.Itoa(code) != words[0] {
			t.Errorf("%s: exit code %d: %s", line, code, stderr)
		}
		said[words[0]] += stderr
	}
}

// messages returns the texts of all errors that the commands make.
func messages(t *testing.T) (texts []string) {
	t.Helper()
	var files []string
	for _, pattern := range []string{"*.go", "cmdutil/*.go", "*cmd/*.go"} {
		found, err := filepath.Glob(cliDir + pattern)
		if err != nil || len(found) == 0 {
			t.Fatalf("%s: no files: %v", pattern, err)
		}
		files = append(files, found...)
	}
	for _, name := range files {
		// The steps of the demo refuse nothing: democmd.go wraps their errors as the causes of a failed step.
		step := filepath.Base(filepath.Dir(name)) == "democmd" && filepath.Base(name) != "democmd.go"
		if step || strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || len(call.Args) == 0 {
				return true
			}
			text, ok := call.Args[0].(*ast.BasicLit)
			if f := types.ExprString(call.Fun); ok && (strings.HasSuffix(f, "Usagef") || f == "fmt.Errorf" || f == "errors.New") {
				format, err := strconv.Unquote(text.Value)
				if err != nil {
					t.Fatal(err)
				}
				texts = append(texts, format)
			}
			return true
		})
	}
	return texts
}
