package revocation_test

import (
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// layers lists the prefixes of the file names, from the bottom up. doc.go gives them as the reading order.
var layers = [][]string{
	{"claims", "identity", "policy", "match", "note", "errors", "doc"},
	{"record", "fingerprint"},
	{"tokenstats"},
	{"table", "plan", "check", "parts", "attachment", "cache", "rotation"},
}

// A file uses only names of its own layer and of lower ones, so that the package can be read in one direction.
func TestLayers(t *testing.T) {
	dir, err := build.ImportDir(".", 0)
	if err != nil {
		t.Fatalf("ImportDir: %v", err)
	}

	fset := token.NewFileSet()
	var files []*ast.File
	for _, name := range dir.GoFiles {
		if layerOf(name) < 0 {
			t.Errorf("%s belongs to no layer, want one of the prefixes %q", name, layers)
		}
		f, err := parser.ParseFile(fset, name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatalf("ParseFile: %v", err)
		}
		files = append(files, f)
	}

	// Imports must be resolved, or a method that is reached through a type like atomic.Pointer would go unnoticed.
	info := &types.Info{Uses: map[*ast.Ident]types.Object{}}
	config := types.Config{Importer: importerOf(t, fset, dir.Imports)}
	pkg, err := config.Check("revocation", fset, files, info)
	if err != nil {
		t.Fatalf("type check: %v", err)
	}

	for use, object := range info.Uses {
		if object.Pkg() != pkg {
			continue
		}
		from, to := fset.Position(use.Pos()), fset.Position(object.Pos())
		if layerOf(to.Filename) > layerOf(from.Filename) {
			t.Errorf("%s uses %s of %s, want no name of a higher layer: move one of them", from, use.Name, to.Filename)
		}
	}
}

// layerOf returns the index in layers for a file name, or -1.
func layerOf(file string) int {
	prefix, _, _ := strings.Cut(strings.TrimSuffix(file, ".go"), "_")
	return slices.IndexFunc(layers, func(prefixes []string) bool { return slices.Contains(prefixes, prefix) })
}

// importerOf returns an importer that reads these packages from the build cache of the go command.
func importerOf(t *testing.T, fset *token.FileSet, importPaths []string) types.Importer {
	args := append([]string{"list", "-export", "-f", "{{.ImportPath}} {{.Export}}"}, importPaths...)
	out, err := exec.Command("go", args...).Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}

	exportFiles := map[string]string{}
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exportFiles[path] = file
	}
	return importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exportFiles[path])
	})
}
