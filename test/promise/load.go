package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
)

// A loader type-checks packages from source, without the bodies of their functions. That takes seconds with an empty
// build cache, where compiling them takes minutes.
type loader struct {
	fset     *token.FileSet
	packages map[string]*pkg // by import path
}

// A pkg is a package as go list describes it.
type pkg struct {
	ImportPath, Name, Dir string
	GoFiles               []string
	ImportMap             map[string]string
	Module                *struct{ Path string }
	Error                 *struct{ Err string }
	DepOnly               bool

	files []*ast.File
	types *types.Package
	err   error
}

// newLoader lists the packages that match the patterns in dir, and their dependencies. work is the value of GOWORK.
func newLoader(fset *token.FileSet, dir, work string, patterns ...string) (*loader, error) {
	const fields = "-json=ImportPath,Name,Dir,GoFiles,ImportMap,Module,Error,DepOnly"
	out, err := goCommand(dir, work, append([]string{"list", "-mod=readonly", "-e", "-deps", fields}, patterns...)...)
	if err != nil {
		return nil, err
	}

	l := &loader{fset, map[string]*pkg{}}
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		p := new(pkg)
		if err := d.Decode(p); err != nil {
			return nil, err
		}
		l.packages[p.ImportPath] = p
	}
	return l, nil
}

func goCommand(dir, work string, args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	cmd := exec.Command("go", args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0", "GOWORK="+work)
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go %s in %s: %w\n%s", args[0], dir, err, &stderr)
	}
	return out, nil
}

// Import implements [types.Importer].
func (l *loader) Import(path string) (*types.Package, error) {
	if path == "unsafe" {
		return types.Unsafe, nil
	}
	p := l.packages[path]
	if p == nil {
		return nil, errors.New("go list does not name it")
	}
	if p.types == nil && p.err == nil {
		p.types, p.err = l.load(p)
	}
	if p.err != nil {
		return nil, p.err
	}
	return p.types, nil
}

func (l *loader) load(p *pkg) (*types.Package, error) {
	if p.Error != nil {
		return nil, errors.New(p.Error.Err)
	}
	for _, name := range p.GoFiles {
		f, err := parser.ParseFile(l.fset, filepath.Join(p.Dir, name), nil, parseMode)
		if err != nil {
			return nil, err
		}
		for _, spec := range f.Imports {
			if vendored, ok := p.ImportMap[importPath(spec)]; ok {
				spec.Path.Value = `"` + vendored + `"`
			}
		}
		p.files = append(p.files, f)
	}
	config := types.Config{Importer: l, Sizes: types.SizesFor("gc", runtime.GOARCH), IgnoreFuncBodies: true}
	return config.Check(p.ImportPath, l.fset, p.files, nil)
}

const parseMode = parser.ParseComments | parser.SkipObjectResolution

func importPath(spec *ast.ImportSpec) string { return strings.Trim(spec.Path.Value, "\"`") }

// A module is the main module of a source tree.
type module struct {
	path   string
	files  []*ast.File     // of the public packages, and of the module's others that they import
	public map[string]*pkg // the packages that users can import, by import path
}

func loadModule(dir string) (*module, error) {
	l, err := newLoader(token.NewFileSet(), dir, "off", "./...")
	if err != nil {
		return nil, err
	}

	m := &module{public: map[string]*pkg{}}
	for path, p := range l.packages {
		if p.DepOnly || p.Name == "main" || len(p.GoFiles) == 0 || isInternal(path) {
			continue
		}
		if _, err := l.Import(path); err != nil {
			return nil, fmt.Errorf("loading %s: %w", p.Dir, err)
		}
		m.path, m.public[path] = p.Module.Path, p
	}
	for _, p := range l.packages {
		if !p.DepOnly {
			m.files = append(m.files, p.files...)
		}
	}
	return m, nil
}

// owns reports whether a package of the module declares obj.
func (m *module) owns(obj types.Object) bool {
	return obj.Pkg() != nil && isBelow(obj.Pkg().Path(), m.path)
}

// dir returns the directory of a package in the module, such as client/revokdhttp.
func (m *module) dir(p *types.Package) string { return strings.TrimPrefix(p.Path(), m.path+"/") }

// isBelow reports whether path is dir or lies in it.
func isBelow(path, dir string) bool { return strings.HasPrefix(path+"/", dir+"/") }

func isInternal(path string) bool { return strings.Contains(path+"/", "/internal/") }
