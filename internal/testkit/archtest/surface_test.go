package archtest

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// maxOwnNames is how many names the public packages export only for revokd's other packages, as their comments say.
// Lower it when they become fewer.
const maxOwnNames = 185

// The public packages export no further names for revokd's own packages.
func TestOwnNamesDoNotGrow(t *testing.T) {
	if got := len(ownNames(module(t))); got > maxOwnNames {
		t.Errorf("%d names are exported for revokd's own packages, want at most %d: put new ones under internal",
			got, maxOwnNames)
	}
}

// ownNames finds the phrase "revokd's own packages" on every kind of declaration, even if a line break splits it. It
// ignores tests and internal packages.
func TestOwnNamesFindsEveryDeclaration(t *testing.T) {
	const source = `// Package a marks names for revokd's own packages only.
package a

// F is for revokd's own
// packages only.
func F() {}

// Public is for applications.
func Public() {}

// T is a type. For revokd's own packages only.
type T struct {
	// A is for revokd's own packages only.
	A int
	B int // for revokd's own packages only
}

// M is for revokd's own packages only.
func (*T) M() {}

// For revokd's own packages only.
const (
	C, d = 1, 2
	E    = 3
)
`
	for name, want := range map[string][]string{
		"a/a.go":          {"a.F", "a.T", "a.T.A", "a.T.B", "a.T.M", "a.C", "a.E"},
		"a/a_test.go":     nil,
		"internal/a/a.go": nil,
	} {
		f, err := parse(name, source)
		if err != nil {
			t.Fatalf("parse(%s): %v", name, err)
		}
		if got := ownNames([]file{f}); !slices.Equal(got, want) {
			t.Errorf("ownNames(%s) = %q, want %q", name, got, want)
		}
	}
}

// ownNames returns the exported names of the public packages whose comment reserves them for revokd's own packages.
func ownNames(files []file) (names []string) {
	for _, f := range files {
		if f.test || slices.Contains(strings.Split(f.pkg, "/"), "internal") {
			continue
		}
		add := func(prefix string, ids []*ast.Ident, comments ...*ast.CommentGroup) {
			for _, id := range ids {
				if id.IsExported() && slices.ContainsFunc(comments, marksAsOwn) {
					names = append(names, f.pkg+"."+prefix+id.Name)
				}
			}
		}

		var group *ast.CommentGroup // of the enclosing const, var or type
		var owner string            // the enclosing type, with a dot
		ast.Inspect(f.ast, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				receiver := ""
				if n.Recv != nil {
					receiver = strings.TrimPrefix(types.ExprString(n.Recv.List[0].Type), "*") + "."
				}
				add(receiver, []*ast.Ident{n.Name}, n.Doc)
				return false
			case *ast.GenDecl:
				group = n.Doc
			case *ast.ValueSpec:
				add("", n.Names, group, n.Doc, n.Comment)
			case *ast.TypeSpec:
				owner = n.Name.Name + "."
				add("", []*ast.Ident{n.Name}, group, n.Doc, n.Comment)
			case *ast.Field:
				add(owner, n.Names, n.Doc, n.Comment)
			}
			return true
		})
	}
	return names
}

func marksAsOwn(comment *ast.CommentGroup) bool {
	return strings.Contains(strings.Join(strings.Fields(comment.Text()), " "), "revokd's own packages")
}
