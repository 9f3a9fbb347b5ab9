package edge_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/testkit/reference"
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// refusalRow is an entry of testdata/refusals, from which a row of docs/api/refusals.md is generated.
type refusalRow struct {
	section, kind, answer, text string
	lines                       []string // the script that provokes the refusal
}

var (
	rowLine      = regexp.MustCompile("^\\| `([a-z_]+)` \\| ([^|]+) \\| ([^|]+) \\|$")
	tokenLine    = regexp.MustCompile(`^([A-Z]) = (mint|sign) (.*)$`)
	testLine     = regexp.MustCompile(`^([a-z/0-9]+) (Test\w+|[a-z]+[A-Z]\w+) ?(.*)$`)
	callLine     = regexp.MustCompile(`^(first )?([a-z]+ )?([\w/]+) (\{.*\})$`)
	relativeTime = regexp.MustCompile(`\$([+-]\d+[hms])`)
)

// refusals returns the rows of testdata/refusals.
func refusals(t *testing.T) (rows []refusalRow) {
	text, err := os.ReadFile("testdata/refusals")
	if err != nil {
		t.Fatal(err)
	}

	section := ""
	for line := range strings.SplitSeq(string(text), "\n") {
		if title, ok := strings.CutPrefix(line, "## "); ok {
			section = title
		} else if m := rowLine.FindStringSubmatch(line); m != nil {
			rows = append(rows, refusalRow{section: section, kind: m[1], answer: m[2], text: m[3]})
		} else if line != "" && line[0] != '#' {
			if rows == nil || line[0] == '|' {
				t.Fatalf("testdata/refusals has %q, want | `kind` | answer | cause |", line)
			}
			last := &rows[len(rows)-1]
			last.lines = append(last.lines, line)
		}
	}
	return rows
}

// The manual has the rows of testdata/refusals, and no others.
func TestRefusalsInTheManual(t *testing.T) {
	t.Parallel()
	tables := reference.Tables{}
	for _, r := range refusals(t) {
		tables.Add(r.section, "`"+r.kind+"`", r.answer, r.text)
	}
	tables.Want(t, "../../../docs/api/refusals.md", *update, "Kind", "Answer", "Cause")
}

// Each refusal in testdata/refusals really occurs: its script provokes it, or cites a test that mentions it.
func TestEveryDocumentedRefusalOccurs(t *testing.T) {
	t.Parallel()
	for _, r := range refusals(t) {
		t.Run(r.section+" "+r.kind, func(t *testing.T) {
			t.Parallel()
			tokens := map[string]string{"LONG": strings.Repeat("a", 64<<10+1)}
			p := &scriptRunner{T: t, row: r, nodes: map[string]*apitest.Fixture{}, tokens: tokens}
			for _, line := range r.lines {
				p.runLine(line)
			}
			if !p.done {
				t.Errorf("the row %q has no request and cites no test, want one of them", r.text)
			}
		})
	}
}

// Every kind of refusal, note and cause in the program has a row.
func TestEveryRefusalHasARow(t *testing.T) {
	t.Parallel()
	rows := refusals(t)
	want := func(kind, answer string) {
		t.Helper()
		if !slices.ContainsFunc(rows,
			func(r refusalRow) bool { return r.kind == kind && strings.HasPrefix(r.answer, answer) }) {
			t.Errorf("testdata/refusals has no row for %s, %s, want one", kind, answer)
		}
	}
	for _, o := range refusal.All() {
		want(o.Kind, "`"+string(o.Code)+"`")
	}
	for cause := revocation.CauseNotReady; cause.String() != ""; cause++ {
		want(cause.String(), "unknown")
	}

	// The other kinds are not listed anywhere, so search the source for them.
	for _, source := range []struct{ files, kind, answer string }{
		{"../../../internal/revocation/*.go", `FieldError\{.*? Kind: "(\w+)"`, "`invalid_argument`"},
		{"../../*/*.go", `\bBad\([^,]+, "(\w+)"`, "`invalid_argument`"},
		{"../../front/*/*.go", `\bBad\([^,]+, "(\w+)"`, "`invalid_argument`"},
		{"../../../internal/revocation/note.go", `\tNote\w+ += "(\w+)"`, "note"},
		{"../../shared/health/kinds.go", `\bNote: +"(\w+)"`, "`Status`"},
	} {
		files, err := filepath.Glob(source.files)
		if err != nil {
			t.Fatal(err)
		}
		found := 0
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range regexp.MustCompile(source.kind).FindAllStringSubmatch(string(text), -1) {
				found++
				want(m[1], source.answer)
			}
		}
		if found == 0 {
			t.Errorf("%s has no match for %s, want at least one", source.files, source.kind)
		}
	}
}

// scriptRunner runs the script of a row.
type scriptRunner struct {
	*testing.T
	row    refusalRow
	nodes  map[string]*apitest.Fixture
	tokens map[string]string
	done   bool // a line has provoked the refusal, or cited a test
}

// runLine runs one line of a script, which cites a test, defines a token or sends a request.
func (p *scriptRunner) runLine(line string) {
	p.Helper()
	if m := testLine.FindStringSubmatch(line); m != nil {
		word := m[3]
		if word == "" {
			word = p.row.kind
		}
		if !strings.Contains(sourceOf(p.T, m[1], m[2]), word) {
			p.Errorf("the source of %s lacks %q, want it mentioned", line, word)
		}
		p.done = true
		return
	}

	// Replace relative times, such as $+1h.
	line = relativeTime.ReplaceAllStringFunc(line, func(s string) string {
		d, err := time.ParseDuration(s[1:])
		if err != nil {
			p.Fatal(err)
		}
		return strconv.FormatInt(apitest.Noon.Add(d).Unix(), 10)
	})
	if m := tokenLine.FindStringSubmatch(line); m != nil {
		if m[2] == "sign" {
			p.tokens[m[1]] = apitest.Sign(p.T, m[3])
		} else {
			p.tokens[m[1]] = p.node("").MintJSON(m[3])
		}
		return
	}

	// The line is a request. One that starts with "first" only prepares the node, and must succeed.
	m := callLine.FindStringSubmatch(line)
	if m == nil {
		p.Fatalf("%s is neither a token, a test nor a request", line)
	}
	for name, token := range p.tokens {
		m[4] = strings.ReplaceAll(m[4], "$"+name, token)
	}
	if missing := regexp.MustCompile(`\$[A-Z]`).FindString(m[4]); missing != "" {
		p.Fatalf("%s: there is no %s", line, missing)
	}
	r := p.node(strings.TrimSpace(m[2])).Post(m[3], m[4])
	if m[1] != "" {
		if r.Code != "ok" {
			p.Errorf("%s = %s %s, want ok", line, r.Code, r.Text)
		}
		return
	}

	p.done = true
	answer, kinds := r.Code, []string{r.Detail.GetKind()}
	switch m := r.Message.(type) {
	case interface{ GetNotes() []*revokdv1.Note }:
		answer = "note"
		if p.row.answer == "`Status`" {
			answer = p.row.answer
		}
		for _, n := range m.GetNotes() {
			kinds = append(kinds, n.GetKind())
		}
	case *revokdv1.CheckResponse:
		answer, kinds = "unknown", []string{m.GetUnknownCause()}
	case *revokdv1.RevokeBatchResponse:
		refused := m.GetResults()[0].GetError()
		answer = fmt.Sprintf("`%s` (400)", refused.GetCode())
		kinds = []string{refused.GetDetail().GetKind()}
	case nil:
		answer = fmt.Sprintf("`%s` (%d)", r.Code, r.Status)
	}
	if answer != p.row.answer || !slices.Contains(kinds, p.row.kind) {
		p.Errorf("request %s = %s %q %s, want %s %q", line, answer, kinds, r.Text, p.row.answer, p.row.kind)
	}
	for _, token := range p.tokens {
		if strings.Contains(r.Text, token) {
			p.Errorf("the response to %s quotes the token, want it kept secret", line)
		}
	}
}

// sourceOf returns the text of a test.
func sourceOf(t *testing.T, dir, name string) string {
	t.Helper()
	declaration := regexp.MustCompile(`(?s)\nfunc (?:\([^)]*\) )?` + name + `\((.*?)\n}\n`) // a test, or a step of one
	files, err := filepath.Glob(filepath.Join("../../..", dir, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if m := declaration.FindSubmatch(text); m != nil {
			return string(m[1])
		}
	}
	t.Errorf("package %s has no test %s, want the cited test to exist", dir, name)
	return ""
}

// node returns the node that testdata/refusals calls name, and starts it on first use. The node "" is a dev node that
// also accepts the test application's tokens.
func (p *scriptRunner) node(name string) *apitest.Fixture {
	p.Helper()
	if f := p.nodes[name]; f != nil {
		return f
	}

	secret := filepath.Join(p.TempDir(), "secret.txt")
	if err := os.WriteFile(secret, []byte(apitest.AppSecret), 0o600); err != nil {
		p.Fatal(err)
	}
	app := token.Issuer{
		Name: apitest.AppIssuer, SecretFiles: []string{secret}, Algorithms: []string{"HS256"},
		Types: []string{"JWT"}, Audiences: []string{"shop"},
	}
	disk := &apitest.FaultyFS{FS: journal.OS()}
	f := apitest.Start(p, func(c *apitest.Setup) {
		switch name {
		case "":
			c.Tokens.Issuers = []token.Issuer{app}
		case "together": // all tokens are one application's
			apitest.SingleKey(c)
			c.Issuer = func(i *token.Issuer) { *i = token.Issuer{SecretFiles: app.SecretFiles} }
		case "keyless":
			apitest.NoKey(c)
		case "several":
			c.API.Dev, c.Others = nil, []string{"https://b.example"}
		case "silent": // the server with the keys is out of order
			keys := httptest.NewServer(http.NotFoundHandler())
			p.Cleanup(keys.Close)
			c.Issuer = func(i *token.Issuer) { i.KeysJSON, i.Algorithms, i.JWKSURL = nil, nil, keys.URL }
		case "starting":
			c.NoRun = true
		case "cluster":
			c.Paired = true
		case "locked":
			c.API.Credentials = apitest.Tokens(p)
		case "full", "broken":
			c.Node.Durability = node.DurabilityDisk
			c.Node.Dir = p.TempDir()
			c.Node.FS = disk
			if name == "broken" {
				disk.Err = syscall.EIO
			}
		default:
			p.Fatalf("there is no node %s", name)
		}
	})
	p.nodes[name] = f

	if name == "silent" {
		ctx, stop := context.WithCancel(context.Background())
		ended := make(chan error, 1)
		go func() { ended <- f.Config.Verifier.Run(ctx) }()
		p.Cleanup(func() { stop(); <-ended })
		apitest.Eventually(p, "the keys were asked for", func() bool { return f.Config.Verifier.Keys()[0].Err != "" })
	}
	disk.On.Store(true)
	p.Cleanup(func() { disk.On.Store(false) })
	return f
}
