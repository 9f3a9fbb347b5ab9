package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// wholeFile matches a block of a page that is a file of a program. The tutorial's reader saves several under a name.
var wholeFile = regexp.MustCompile("(?s)(<!-- save \\S+ -->\n)?```go\n(package main\n.*?\n)```")

// A program is a package of an example, with its tests, or the whole files of a page.
type program struct {
	name  string // of the directory or the page
	files []*ast.File
}

func (p *program) imports() (paths []string) {
	for _, f := range p.files {
		for _, spec := range f.Imports {
			paths = append(paths, importPath(spec))
		}
	}
	return paths
}

// brokenPrograms type-checks the release's programs with their own dependencies and today's revokd.
func brokenPrograms(w io.Writer, releaseDir, todayDir string, docs userDocs) (breaks, error) {
	fset := token.NewFileSet()
	programs, err := parsePrograms(fset, docs)
	if err != nil {
		return nil, err
	}
	if len(programs) == 0 {
		return nil, fmt.Errorf("%s has no programs", releaseDir)
	}
	var imports []string
	for _, p := range programs {
		imports = append(imports, p.imports()...)
	}
	l, err := workspaceLoader(fset, imports, filepath.Join(releaseDir, "examples"), todayDir)
	if err != nil {
		return nil, err
	}

	broken := breaks{}
	for _, p := range programs {
		fmt.Fprintln(w, "program", p.name)
		var errs []string
		config := types.Config{Importer: l, Error: func(err error) { errs = append(errs, err.Error()) }}
		if _, err := config.Check(p.name, fset, p.files, nil); err != nil {
			broken[p.name] = strings.Join(errs, "\n\t")
		}
	}
	return broken, nil
}

func parsePrograms(fset *token.FileSet, docs userDocs) ([]*program, error) {
	type key struct{ name, part string }
	var programs []*program
	known := map[key]*program{}
	add := func(k key, f *ast.File) {
		if known[k] == nil {
			known[k] = &program{name: k.name}
			programs = append(programs, known[k])
		}
		known[k].files = append(known[k].files, f)
	}

	for _, name := range slices.Sorted(maps.Keys(docs)) {
		text := docs[name]
		if path.Ext(name) == ".go" && isBelow(name, "examples") && !isInternal(name) {
			f, err := parser.ParseFile(fset, name, text, parseMode)
			if err != nil {
				return nil, err
			}
			add(key{path.Dir(name), f.Name.Name}, f) // external tests are a package of their own
			continue
		}
		for _, m := range wholeFile.FindAllStringSubmatchIndex(text, -1) {
			// The empty lines make errors name the line of the page.
			source := strings.Repeat("\n", strings.Count(text[:m[4]], "\n")) + text[m[4]:m[5]]
			f, err := parser.ParseFile(fset, name, source, parseMode)
			if err != nil {
				return nil, err
			}
			if isSaved := m[2] >= 0; isSaved {
				add(key{name, "saved"}, f)
			} else {
				add(key{name, fmt.Sprint(m[0])}, f)
			}
		}
	}

	// No user can write tests that import internal packages, which change freely.
	isTest := func(f *ast.File) bool { return strings.HasSuffix(fset.File(f.Pos()).Name(), "_test.go") }
	for _, p := range programs {
		if slices.ContainsFunc(p.imports(), isInternal) {
			p.files = slices.DeleteFunc(p.files, isTest)
		}
	}
	return programs, nil
}

// workspaceLoader lists packages in a workspace of the modules, which overrides their replace directives.
func workspaceLoader(fset *token.FileSet, packages []string, modules ...string) (*loader, error) {
	dir, err := os.MkdirTemp("", "promise")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)

	work, args := filepath.Join(dir, "go.work"), []string{"work", "init"}
	for _, m := range modules {
		abs, err := filepath.Abs(m)
		if err != nil {
			return nil, err
		}
		args = append(args, abs)
	}
	if _, err := goCommand(dir, work, args...); err != nil {
		return nil, err
	}
	return newLoader(fset, dir, work, packages...)
}
