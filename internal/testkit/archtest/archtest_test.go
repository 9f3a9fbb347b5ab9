package archtest

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

const modulePath = "github.com/revokd/revokd"

// file is one Go file of the module, whatever its build tags.
type file struct {
	name      string // the path from the root of the module
	pkg       string // its directory
	source    string
	ast       *ast.File
	test      bool // a test file, or part of a package that only supports tests
	command   bool // part of a command
	generated bool
}

func parse(name, source string) (file, error) {
	tree, err := parser.ParseFile(token.NewFileSet(), name, source, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return file{}, err
	}
	pkg := path.Dir(name)
	return file{
		name: name, pkg: pkg, source: source, ast: tree, generated: ast.IsGenerated(tree),
		test:    strings.HasSuffix(name, "_test.go") || among(pkg, testSupport...),
		command: among(pkg, "cmd/", "internal/cli", "internal/cli/") || tree.Name.Name == "main",
	}, nil
}

// module returns all files of this module and none of the modules within it.
func module(t *testing.T) []file {
	t.Helper()
	files, err := parseModule()
	if err != nil {
		t.Fatal(err)
	}
	return files
}

var parseModule = sync.OnceValues(func() ([]file, error) {
	root := "../../.."
	var files []file
	err := filepath.WalkDir(root, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			if name == root {
				return nil
			}
			_, err := os.Stat(filepath.Join(name, "go.mod"))
			if err == nil || d.Name() == "testdata" || strings.HasPrefix(d.Name(), ".") {
				return filepath.SkipDir
			}
			return nil
		}
		if filepath.Ext(name) != ".go" {
			return nil
		}

		source, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		relative, err := filepath.Rel(root, name)
		if err != nil {
			return err
		}
		f, err := parse(filepath.ToSlash(relative), string(source))
		if err != nil {
			return err
		}
		files = append(files, f)
		return nil
	})
	return files, err
})

// imported returns the paths that f imports.
func (f *file) imported() []string {
	var paths []string
	for _, spec := range f.ast.Imports {
		p, _ := strconv.Unquote(spec.Path.Value)
		paths = append(paths, p)
	}
	return paths
}

// forEachCall calls fn for each call in f to a function of the given package. An empty path selects unqualified calls,
// such as those of builtins.
func (f *file) forEachCall(packagePath string, fn func(name string, call *ast.CallExpr)) {
	local := ""
	for _, spec := range f.ast.Imports {
		if spec.Path.Value != strconv.Quote(packagePath) {
			continue
		}
		local = path.Base(packagePath)
		if spec.Name != nil {
			local = spec.Name.Name
		}
	}

	ast.Inspect(f.ast, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			return true
		}
		switch fun := call.Fun.(type) {
		case *ast.Ident:
			if packagePath == "" {
				fn(fun.Name, call)
			}
		case *ast.SelectorExpr:
			if x, ok := fun.X.(*ast.Ident); ok && local != "" && x.Name == local {
				fn(fun.Sel.Name, call)
			}
		}
		return true
	})
}

// within reports whether the import path p is the module or package m, or lies within it.
func within(p, m string) bool { return p == m || strings.HasPrefix(p, m+"/") }

// problems collects the violations that a check finds, and which rows of its table it has used.
type problems struct {
	found []string
	used  map[string]bool
}

func (p *problems) add(format string, args ...any) {
	p.found = append(p.found, fmt.Sprintf(format, args...))
}

func (p *problems) use(row string) {
	if p.used == nil {
		p.used = map[string]bool{}
	}
	p.used[row] = true
}

// reportUnusedRows adds a problem for each row of a table that was not used.
func reportUnusedRows[V any](p *problems, table string, rows map[string]V) {
	for row := range rows {
		if !p.used[row] {
			p.add("%s is in the table of %s and needs not be", row, table)
		}
	}
}

func checkImports(files []file, allowed map[string]string) []string {
	var p problems
	for _, f := range files {
		if among(f.pkg, edge...) || among(f.pkg, testSupport...) {
			continue
		}

		p.use(f.pkg)
		row, known := allowed[f.pkg]
		if !known {
			p.add("%s: package %s is not in the table of imports", f.name, f.pkg)
			continue
		}

		for _, imp := range f.imported() {
			if f.test || !within(imp, modulePath) {
				continue
			}
			if short := strings.TrimPrefix(imp, modulePath+"/"); !among(short, strings.Fields(row)...) {
				p.add("%s: %s may not import %s", f.name, f.pkg, short)
			}
		}
	}
	reportUnusedRows(&p, "imports", allowed)
	return p.found
}

func checkPackageComments(files []file) []string {
	var p problems
	comments := map[string][]string{}
	testsOnly := map[string]bool{} // the packages that consist only of test files
	for _, f := range files {
		if _, seen := comments[f.pkg]; !seen {
			comments[f.pkg], testsOnly[f.pkg] = nil, true
		}
		testsOnly[f.pkg] = testsOnly[f.pkg] && f.test
	}

	for _, f := range files {
		if f.generated || f.test && !testsOnly[f.pkg] {
			continue
		}
		p.use(f.pkg)
		if f.ast.Doc == nil {
			continue
		}
		comments[f.pkg] = append(comments[f.pkg], f.name)
		begin := "Package " + f.ast.Name.Name + " "
		if f.ast.Name.Name == "main" {
			begin = "Command " + path.Base(f.pkg) + " "
		}
		if !strings.HasPrefix(f.ast.Doc.Text(), begin) {
			p.add("%s: the package comment does not begin with %q", f.name, begin)
		}
	}

	for pkg, in := range comments {
		if p.used[pkg] && len(in) != 1 {
			p.add("package %s has %d package comments, want one: %v", pkg, len(in), in)
		}
	}
	return p.found
}

func checkClockReaders(files []file, allowed map[string]string) []string {
	var p problems
	for _, f := range files {
		f.forEachCall("time", func(name string, _ *ast.CallExpr) {
			if f.test || name != "Now" && name != "Since" && name != "Until" {
				return
			}
			row := f.pkg
			if parent := path.Dir(f.pkg) + "/"; allowed[parent] != "" {
				row = parent
			}
			p.use(row)
			if allowed[row] == "" {
				p.add("%s: time.%s: the time is given, see internal/shared/clock", f.name, name)
			}
		})
	}
	reportUnusedRows(&p, "clock readers", allowed)
	return p.found
}

func checkPanics(files []file, allowed map[string]string) []string {
	var p problems
	for _, f := range files {
		if f.test || f.command || f.generated {
			continue
		}

		f.forEachCall("", func(name string, _ *ast.CallExpr) {
			switch name {
			case "panic":
				p.use(f.name)
				if allowed[f.name] == "" {
					p.add("%s: panic: return an error", f.name)
				}
			case "print", "println":
				p.add("%s: %s: nobody reads it", f.name, name)
			}
		})
		f.forEachCall("fmt", func(name string, _ *ast.CallExpr) {
			if strings.HasPrefix(name, "Print") {
				p.add("%s: fmt.%s: only commands own the standard output", f.name, name)
			}
		})
		f.forEachCall("os", func(name string, _ *ast.CallExpr) {
			if name == "Exit" {
				p.add("%s: os.Exit: return an error", f.name)
			}
		})
		if slices.Contains(f.imported(), "log") {
			p.add("%s: imports log: use the hclog.Logger of the configuration", f.name)
		}
	}

	reportUnusedRows(&p, "panics", allowed)
	return p.found
}

func checkNoTokenWord(files []file, packages []string) []string {
	var p problems
	for _, f := range files {
		if f.test || !slices.Contains(packages, f.pkg) {
			continue
		}
		for i, line := range strings.Split(f.source, "\n") {
			if strings.Contains(strings.ToLower(line), "token") {
				p.add("%s:%d: %s knows keys, bits, frames and deadlines, not tokens", f.name, i+1, f.pkg)
			}
		}
	}
	return p.found
}

// checkLibraries compares the third-party imports of files with the table of allowed libraries.
func checkLibraries(files []file, allowed []library) []string {
	var p problems
	rows := map[string]bool{}
	for _, l := range allowed {
		rows[l.path] = true
	}

	for _, f := range files {
		for _, imp := range f.imported() {
			if first, _, _ := strings.Cut(imp, "/"); !strings.Contains(first, ".") || within(imp, modulePath) {
				continue // the standard library, or this module
			}

			i := -1
			for j, l := range allowed { // a module may lie within another
				if within(imp, l.path) && (i < 0 || len(l.path) > len(allowed[i].path)) {
					i = j
				}
			}
			if i < 0 {
				p.add("%s: %s belongs to no library in the table", f.name, imp)
				continue
			}

			p.use(allowed[i].path)
			if !f.test && !among(f.pkg, strings.Fields(allowed[i].users)...) {
				p.add("%s: %s may not import %s", f.name, f.pkg, imp)
			}
		}
	}

	reportUnusedRows(&p, "libraries", rows)
	for _, l := range allowed {
		if l.licence == "" || l.why == "" {
			p.add("%s: no licence or no reason", l.path)
		}
	}
	return p.found
}

// checkLogs finds log calls with a value that has no key. hclog accepts any number of arguments, and logs an unpaired
// one as EXTRA_VALUE_AT_END.
func checkLogs(files []file) []string {
	var p problems
	for _, f := range files {
		if f.test {
			continue
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || call.Ellipsis.IsValid() {
				return true
			}
			fun, ok := call.Fun.(*ast.SelectorExpr)
			if !ok || !isLogger(fun.X) {
				return true
			}

			args := call.Args
			switch fun.Sel.Name {
			case "Trace", "Debug", "Info", "Warn", "Error":
				args = args[min(1, len(args)):] // the message
			case "With":
			default:
				return true
			}

			for i := 0; i < len(args); i += 2 {
				if lit, ok := args[i].(*ast.BasicLit); ok && lit.Kind != token.STRING {
					p.add("%s: %s logs %s without a name", f.name, fun.Sel.Name, lit.Value)
				}
			}
			if len(args)%2 != 0 {
				p.add("%s: %s logs an odd number of names and values", f.name, fun.Sel.Name)
			}
			return true
		})
	}
	return p.found
}

// isLogger guesses from its name whether x is a logger.
func isLogger(x ast.Expr) bool {
	name := ""
	switch x := x.(type) {
	case *ast.Ident:
		name = x.Name
	case *ast.SelectorExpr:
		name = x.Sel.Name
	}
	return name == "log" || name == "logger" || name == "Logger"
}

// checkFaults compares the arguments of faults.Value with the names that internal/shared/faults knows.
func checkFaults(files []file) []string {
	var p problems
	known := map[string]bool{}
	for _, f := range files {
		if f.name == "internal/shared/faults/faults.go" {
			collectMapKeys(f.ast, "names", known)
		}
	}

	for _, f := range files {
		f.forEachCall(modulePath+"/internal/shared/faults", func(name string, call *ast.CallExpr) {
			if f.test || name != "Value" {
				return
			}
			fault, _ := strconv.Unquote(types.ExprString(call.Args[0]))
			p.use(fault)
			if !known[fault] {
				p.add("%s: internal/shared/faults knows no %q", f.name, fault)
			}
		})
	}
	reportUnusedRows(&p, "values in internal/shared/faults", known)
	return p.found
}

// checkHeaders finds side effects in the headers of if and switch statements. A header may declare variables, or
// have the form "if err = f(); err != nil".
func checkHeaders(files []file) []string {
	var p problems
	for _, f := range files {
		ast.Inspect(f.ast, func(n ast.Node) bool {
			var init ast.Stmt
			errorCheck := false
			switch n := n.(type) {
			case *ast.IfStmt:
				init, errorCheck = n.Init, types.ExprString(n.Cond) == "err != nil"
			case *ast.SwitchStmt:
				init = n.Init
			case *ast.TypeSwitchStmt:
				init = n.Init
			}

			a, assigns := init.(*ast.AssignStmt)
			switch {
			case init == nil, f.generated:
			case assigns && a.Tok == token.DEFINE:
			case assigns && errorCheck && len(a.Rhs) == 1 && types.ExprString(a.Lhs[len(a.Lhs)-1]) == "err":
			default:
				line := 1 + strings.Count(f.source[:init.Pos()-f.ast.FileStart], "\n")
				p.add("%s:%d: a side effect in a header: give it a line of its own", f.name, line)
			}
			return true
		})
	}
	return p.found
}

// collectMapKeys collects the keys of the map literal that a variable of a file is set to.
func collectMapKeys(f *ast.File, variable string, into map[string]bool) {
	ast.Inspect(f, func(n ast.Node) bool {
		spec, ok := n.(*ast.ValueSpec)
		if !ok || spec.Names[0].Name != variable || len(spec.Values) != 1 {
			return true
		}
		if lit, ok := spec.Values[0].(*ast.CompositeLit); ok {
			for _, element := range lit.Elts {
				if kv, ok := element.(*ast.KeyValueExpr); ok {
					if key, ok := kv.Key.(*ast.BasicLit); ok {
						name, _ := strconv.Unquote(key.Value)
						into[name] = true
					}
				}
			}
		}
		return false
	})
}

func report(t *testing.T, found []string) {
	t.Helper()
	slices.Sort(found)
	for _, problem := range found {
		t.Errorf("architecture rule violated: %s", problem)
	}
}

// Each package imports only those packages of this module that its row in the imports table allows.
func TestImports(t *testing.T) { report(t, checkImports(module(t), imports)) }

// Each package has exactly one package comment, which begins with "Package NAME" or "Command NAME".
func TestPackageComments(t *testing.T) { report(t, checkPackageComments(module(t))) }

// Only the packages in clockReaders call time.Now, time.Since or time.Until.
func TestClockReaders(t *testing.T) { report(t, checkClockReaders(module(t), clockReaders)) }

// Library code does not print, exit or import package log. Only the files in the panics table may panic.
func TestPanics(t *testing.T) { report(t, checkPanics(module(t), panics)) }

// The general-purpose packages that wordless lists never use the word "token", not even in comments.
func TestGenericPackagesDoNotMentionTokens(t *testing.T) {
	report(t, checkNoTokenWord(module(t), wordless))
}

// Each third-party library is in the libraries table, and only the packages that its row names import it.
func TestLibraries(t *testing.T) { report(t, checkLibraries(module(t), libraries)) }

// The arguments of each log call come in pairs of a key and a value.
func TestLoggedValuesHaveKeys(t *testing.T) { report(t, checkLogs(module(t))) }

// The names that the product passes to faults.Value are exactly those that package faults declares.
func TestFaultNamesAreDeclared(t *testing.T) { report(t, checkFaults(module(t))) }

// The header of an if or switch statement only declares variables or assigns err.
func TestNoSideEffectsInStatementHeaders(t *testing.T) { report(t, checkHeaders(module(t))) }

// Every library has a licence that puts no conditions on the code of a program that uses it.
func TestLicences(t *testing.T) {
	good := []string{"Apache-2.0", "BSD-2-Clause", "BSD-3-Clause", "CC0-1.0", "MIT", "MPL-2.0"}
	for _, l := range libraries {
		if !slices.Contains(good, l.licence) {
			t.Errorf("%s has the licence %s, want one of %v", l.path, l.licence, good)
		}
	}
}
