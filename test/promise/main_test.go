package main

import (
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// A tree maps the names of files to their text.
type tree map[string]string

const (
	engine = `
const Unlimited, MaxEarly = -1, 5

type Verdict struct {
	Status Status
	Age    int
	// Raw is for revokd's own
	// packages only.
	Raw Table
}

func (Verdict) Why() detail { return detail{} }

type detail struct{ Text string }

type Status uint8

const Active, Revoked Status = 1, 2

type Table struct{ Size int }

func Parse(raw string) Verdict { return Verdict{} }

func Plan() {}
`
	aliases = `package engine

import "m.test/internal/engine"

type (
	Verdict = engine.Verdict
	Status  = engine.Status
)

const Unlimited, Active, Revoked = engine.Unlimited, engine.Active, engine.Revoked

var Parse = engine.Parse
`
)

// release is a small project in the shape of revokd.
var release = tree{
	"go.mod":           "module m.test\n\ngo 1.26.0\n",
	breaksFile:         "",
	"engine/engine.go": "package engine\n" + engine,
	"client/client.go": `package client

import "m.test/engine"

type Client struct{}

func (*Client) Check(raw string) (v engine.Verdict) { return v }

// Deprecated: Use Check.
func (*Client) Old() {}

// Deprecated: Use Check.
func (*Client) Shown() {}

// Config is as for an engine.Table.
type Config struct {
	TTL int // may be engine.Unlimited; see [engine.MaxEarly]
}

func Open(Config) *Client { return nil }

type Store interface{ Get() int }

type Option interface{ apply() }

type Wait bool

func (Wait) apply() {}

func Map[T any](T) {}

// Inside is only for revokd's own packages.
func Inside() {}
`,
	"embedded/embedded.go": "package embedded\nimport \"m.test/client\"\ntype Node struct{ *client.Client }\n",
	"proto/v1/api.go":      "package apiv1\ntype Handler interface{ Revoke() }\n",
	"node/node.go":         "package node\nfunc Start() {}\n",
	"internal/kit/kit.go":  "package kit\nfunc Help() {}\n",

	"docs/contributing/design.md": "Read `engine.Plan` and `node.Start`.\n",
	"docs/guide.md": "Call `engine.Parse` or `c.Shown()`.\n\n```go\npackage main\n\nimport \"m.test/client\"\n\n" +
		"func main() { client.Map(1) }\n```\n",
	"docs/tutorial.md": "<!-- save a.go -->\n```go\npackage main\n\nfunc main() { b() }\n```\n\n" +
		"<!-- save b.go -->\n```go\npackage main\n\nimport \"m.test/embedded\"\n\n" +
		"func b() { _ = embedded.Node{} }\n```\n",

	"examples/go.mod": "module m.test/examples\n\ngo 1.26.0\n\nrequire m.test v0.0.0\n\nreplace m.test => ../\n",
	// A new field breaks this literal, but no name.
	"examples/a/main.go":      "package main\nimport \"m.test/client\"\nfunc main() { _ = client.Config{1} }\n",
	"examples/a/main_test.go": "package main\nimport \"m.test/internal/kit\"\nfunc init() { kit.Help() }\n",
	"examples/b/main.go":      "package main\nfunc main() {}\n",
	"examples/b/main_test.go": "package main\nimport \"m.test/client\"\nvar _ client.Wait = true\n",
}

// with returns a copy of the tree in which a file has this text. An empty text removes the file.
func (tr tree) with(name, text string) tree {
	tr = maps.Clone(tr)
	tr[name] = text
	if text == "" {
		delete(tr, name)
	}
	return tr
}

// replace returns a copy of the tree with pairs of old and new text replaced in a file.
func (tr tree) replace(name string, oldnew ...string) tree {
	return tr.with(name, strings.NewReplacer(oldnew...).Replace(tr[name]))
}

func (tr tree) write(t *testing.T) (dir string) {
	t.Helper()
	files := fstest.MapFS{}
	for name, text := range tr {
		files[name] = &fstest.MapFile{Data: []byte(text)}
	}
	dir = t.TempDir()
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	return dir
}

// moved is the release with its engine under internal, aliases in its place, and no public node.
var moved = release.with("engine/engine.go", aliases).with("node/node.go", "").
	with("internal/engine/engine.go", "package engine\n"+engine).
	replace("client/client.go", "m.test/engine", "m.test/internal/engine")

func TestGuardsWhatUsersCanReach(t *testing.T) {
	t.Parallel()
	var got strings.Builder
	if err := check(&got, release.write(t), release.write(t)); err != nil {
		t.Fatal(err)
	}
	const want = `go client.Client
go client.Client.Check
go client.Client.Shown
go client.Config
go client.Config.TTL
go client.Map
go client.Open
go client.Option
go client.Store
go client.Store.Get
go client.Wait
go embedded.Node
go embedded.Node.Client
go engine.Active
go engine.Parse
go engine.Revoked
go engine.Status
go engine.Unlimited
go engine.Verdict
go engine.Verdict.Age
go engine.Verdict.Status
go engine.Verdict.Why
go engine.detail.Text
go proto/v1.Handler
go proto/v1.Handler.Revoke
program docs/guide.md
program docs/tutorial.md
program examples/a
program examples/b
`
	if got.String() != want {
		t.Errorf("check guards\n%s\nwant\n%s", &got, want)
	}
}

// Each planted change is reported with exactly these entries, and passes once they are listed.
func TestPlantedChanges(t *testing.T) {
	t.Parallel()
	client := func(oldnew ...string) tree { return release.replace("client/client.go", oldnew...) }
	public := func(oldnew ...string) tree { return release.replace("engine/engine.go", oldnew...) }
	internal := func(oldnew ...string) tree { return moved.replace("internal/engine/engine.go", oldnew...) }

	for _, c := range []struct {
		name           string
		release, today tree
		want           string
	}{
		{"unreachable names go", release, public("Plan", "p", "Size", "s", "MaxEarly", "m", "Raw", "r"), ""},
		{"reserved and deprecated names go", release, client("Inside", "inside", "Old", "old"), ""},
		{"a package for an example's tests goes", release, release.with("internal/kit/kit.go", ""), ""},
		{"a private type is renamed", release, public("detail", "reason"), ""},
		{"a parameter is renamed", release, client("raw string", "token string"), ""},
		{"a generated interface grows", release, release.replace("proto/v1/api.go", "()", "(); Block()"), ""},
		{"a sealed interface grows", release, client("apply() }", "apply(); More() }", "func Map",
			"func (Wait) More() {}\nfunc Map"), ""},
		{"types move behind aliases", release, moved, ""},

		{"a function goes", release, public("Parse", "parse"), "go engine.Parse"},
		{"a field goes", release, public("Age", "age"), "go engine.Verdict.Age"},
		{"a method goes", release, client("Check(", "check("), "go client.Client.Check"},
		{"a constant goes", release, public("Revoked", "revoked"), "go engine.Revoked"},
		{"a constant of a doc comment goes", release, public("Unlimited", "unlimited"), "go engine.Unlimited"},
		{"a deprecated method of the docs goes", release, client("Shown", "shown"), "go client.Client.Shown"},
		{"a field of a private type goes", release, public("Text", "text"), "go engine.detail.Text"},
		{"a type is renamed", release, public("Status Status", "Status State", "Status", "State"), "go engine.Status"},
		{"a value changes", release, public("1, 2", "1, 3"), "go engine.Revoked"},
		{"a parameter changes", release, client("raw string", "raw []byte"), "go client.Client.Check"},
		{"a field's type changes", release, public("Status Status", "Status Table"), "go engine.Verdict.Status"},
		{"an underlying type changes", release, public("uint8", "int8"), "go engine.Status"},
		{"a constraint changes", release, client("T any", "T ~int"), "go client.Map"},
		{"a method needs a pointer", release, public("(Verdict) Why", "(*Verdict) Why"), "go engine.Verdict.Why"},
		{"a struct is not comparable", release, public("Size int", "Size []int"), "go engine.Verdict"},
		{"an interface grows", release, client("Get() int", "Get() int; Put()"), "go client.Store.Put"},
		{"a type is no option", release, client("(Wait) apply", "(Wait) other"), "go client.Wait"},
		{
			"a field is promoted", release, public("Age    int", "b", "func Plan() {}", "type b struct{ Age int }"),
			"go engine.Verdict.Age",
		},
		{
			"a field is not embedded", release, release.replace("embedded/embedded.go", "{ *", "{ Client *"),
			"go embedded.Node.Check, go embedded.Node.Shown",
		},

		{"a field goes in the move", release, internal("Age", "age"), "go engine.Verdict.Age"},
		{"a method goes after the move", moved, internal("Why", "why"), "go engine.Verdict.Why"},
		{
			"an alias is missing", release, moved.replace("engine/engine.go", "Status  = engine.Status", ""),
			"go engine.Status",
		},
		{
			"a copy stands for an alias", release, moved.replace("engine/engine.go", "Status  =", "Status"),
			"go engine.Active, go engine.Revoked, go engine.Verdict.Status",
		},

		{"an example breaks", release, client("TTL int", "Size, TTL int"), "program examples/a"},
		{"an example's test breaks", release, client("Wait bool", "Wait int"), "go client.Wait, program examples/b"},
		{"a guide breaks", release, client("Map", "Apply"), "go client.Map, program docs/guide.md"},
		{
			"a package of the tutorial goes", release, release.with("embedded/embedded.go", ""),
			"go embedded.Node, program docs/tutorial.md",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			if maps.Equal(c.release, c.today) {
				t.Fatal("the case changes nothing")
			}
			dir := c.release.write(t)
			err := check(io.Discard, dir, c.today.write(t))
			got := reported(err)
			if strings.Join(got, ", ") != c.want || (err == nil) != (c.want == "") {
				t.Fatalf("check = %v\nwant the entries %q", err, c.want)
			}
			if err == nil {
				return
			}

			listed := c.today.with(breaksFile, "## Step\n"+strings.Join(got, "\n"))
			if err := check(io.Discard, dir, listed.write(t)); err != nil {
				t.Errorf("check with %q listed = %v, want nil", got, err)
			}
		})
	}
}

// reported returns the entries that an error of check asks for.
func reported(err error) []string {
	if err == nil {
		return nil
	}
	return regexp.MustCompile(`(?m)^(go|program) \S+$`).FindAllString(err.Error(), -1)
}

// An entry excuses only its own name and kind, and fails if nothing needs it.
func TestEntriesAreExact(t *testing.T) {
	t.Parallel()
	stale := []string{"go engine.Verdict", "go engine.Verdict.Why", "program engine.Verdict.Age", "program examples/a"}
	today := release.replace("engine/engine.go", "Age", "age", "Why", "why").
		with(breaksFile, "## Step\npython test_a\ngo engine.Verdict.Why\n"+strings.Join(stale, "\n"))

	err := check(io.Discard, release.write(t), today.write(t))
	if got, want := reported(err), []string{"go engine.Verdict.Age"}; !slices.Equal(got, want) {
		t.Fatalf("check = %v\nwant the entries %q", err, want)
	}
	for _, e := range stale {
		if want := `"` + e + `" excuses nothing: delete it`; !strings.Contains(err.Error(), want) {
			t.Errorf("check = %v\nwant %s", err, want)
		}
	}
	if strings.Contains(err.Error(), "test_a") {
		t.Errorf("check = %v\nwant no word on the entry of a library", err)
	}
}
