package fixedbytes

import (
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strings"
	"testing"
)

// Kinds returns the constants of an integer type of the package under test, by name. It reads them from the source, so
// that a test can demand an example of each kind of message without a list that someone would have to remember.
func Kinds(t testing.TB, typeName string) map[string]int {
	t.Helper()
	paths, err := filepath.Glob("[^._]*.go") // as the go command does, ignore files such as an editor's locks
	if err != nil {
		t.Fatal(err)
	}

	positions := token.NewFileSet()
	var files []*ast.File
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(positions, path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}

	// The check fails, because it has no imports and ignores build tags. It still evaluates the constants.
	config := types.Config{IgnoreFuncBodies: true, Error: func(error) {}}
	pkg, _ := config.Check("p", positions, files, nil)

	kinds := map[string]int{}
	for _, name := range pkg.Scope().Names() {
		if c, ok := pkg.Scope().Lookup(name).(*types.Const); ok && c.Type().String() == "p."+typeName {
			value, _ := constant.Int64Val(c.Val())
			kinds[name] = int(value)
		}
	}
	if len(kinds) == 0 {
		t.Fatalf("the package has no constants of type %s", typeName)
	}
	return kinds
}
