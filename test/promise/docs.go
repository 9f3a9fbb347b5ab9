package main

import (
	"go/ast"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

// roots are the packages that are documented as a whole, with those below them.
var roots = []string{"client", "embedded", "revokdtest", "proto"}

func isInRoot(name string) bool {
	return slices.ContainsFunc(roots, func(root string) bool { return isBelow(name, root) })
}

// userDocs maps the names of a release's pages and Go examples to their text.
type userDocs map[string]string

func readUserDocs(dir string) (userDocs, error) {
	tree, docs := os.DirFS(dir), userDocs{}
	err := fs.WalkDir(tree, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !isUserDoc(name) {
			return err
		}
		text, err := fs.ReadFile(tree, name)
		docs[name] = string(text)
		return err
	})
	return docs, err
}

func isUserDoc(name string) bool {
	switch {
	case isBelow(name, "examples"):
		return path.Ext(name) == ".go" || path.Ext(name) == ".md"
	case isBelow(name, "docs"):
		return path.Ext(name) == ".md" && !isBelow(name, "docs/contributing")
	case isInRoot(name):
		return path.Base(name) == "example_test.go"
	}
	return name == "README.md"
}

// A selector is the text x.Name, where x may be a package or a value.
type selector struct{ x, name string }

var (
	selectorText = regexp.MustCompile(`(\w*)\.([A-Z]\w*)`)
	docLink      = regexp.MustCompile(`\[\*?[\w.]+\]`)
)

func selectors(text string) (found []selector) {
	for _, m := range selectorText.FindAllStringSubmatch(text, -1) {
		found = append(found, selector{m[1], m[2]})
	}
	return found
}

// comments returns the doc comments of the files' declarations and fields, by the position of the declared name.
func comments(files []*ast.File) map[token.Pos]string {
	texts := map[token.Pos]string{}
	add := func(names []*ast.Ident, groups ...*ast.CommentGroup) {
		for _, name := range names {
			for _, group := range groups {
				texts[name.Pos()] += group.Text() + "\n"
			}
		}
	}
	for _, f := range files {
		var decl *ast.CommentGroup // of the enclosing const, var or type
		ast.Inspect(f, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				add([]*ast.Ident{n.Name}, n.Doc)
				return false
			case *ast.GenDecl:
				decl = n.Doc
			case *ast.ValueSpec:
				add(n.Names, decl, n.Doc, n.Comment)
			case *ast.TypeSpec:
				add([]*ast.Ident{n.Name}, decl, n.Doc, n.Comment)
			case *ast.Field:
				add(n.Names, n.Doc, n.Comment)
			}
			return true
		})
	}
	return texts
}

func isReserved(comment string) bool {
	return strings.Contains(strings.Join(strings.Fields(comment), " "), "revokd's own packages")
}

func isDeprecated(comment string) bool { return strings.Contains("\n"+comment, "\nDeprecated: ") }
