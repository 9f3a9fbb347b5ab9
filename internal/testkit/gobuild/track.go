package gobuild

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// sources has, for each tracked build, the version of every source file and directory from before the build.
var sources memo[map[string]fileVersion]

// fileVersion identifies the content of a file as the test cache does, by size and modification time.
type fileVersion struct{ size, modified int64 }

// Track makes the test's cached result depend on the sources of a program. Call it before building the program.
//
// The go command looks at the sources only after the tests have ended. It would cache a pass for an edit that was made
// in between and never tested, so such an edit fails the test. With -count=1 nothing is cached and Track does nothing.
func Track(t testing.TB, dir string, args ...string) {
	t.Helper()
	if log := flag.Lookup("test.testlogfile"); log == nil || log.Value.String() == "" {
		return
	}

	before, err := sources.get(dir, args, func() (map[string]fileVersion, error) { return openSources(dir, args) })
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		for path, v := range before {
			if info, err := os.Stat(path); err != nil || versionOf(info) != v {
				t.Errorf("%s changed after the program was built; run the test again", filepath.Clean(path))
				return
			}
		}
	})
}

func versionOf(info os.FileInfo) fileVersion {
	return fileVersion{info.Size(), info.ModTime().UnixNano()}
}

// openSources opens the sources of a program, which enters them into the test cache's log, and returns their versions.
func openSources(dir string, args []string) (map[string]fileVersion, error) {
	paths, err := listSources(dir, args)
	if err != nil {
		return nil, err
	}
	wd, err := os.Getwd()
	if err != nil {
		return nil, err
	}

	versions := map[string]fileVersion{}
	for path := range paths {
		path, err := pathViaWorkDir(wd, path)
		if err != nil {
			return nil, err
		}
		f, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		info, err := f.Stat()
		f.Close()
		if err != nil {
			return nil, err
		}
		versions[path] = versionOf(info)
	}
	return versions, nil
}

// pathViaWorkDir returns path in the form WD/../../x. The test cache ignores files outside the test's own module, but
// decides that by the prefix of an absolute path. This form therefore lets examples/ and bench/ depend on files of the
// main module. TestNightlyCachedPass in test/testcache fails if a release of Go changes that.
func pathViaWorkDir(wd, path string) (string, error) {
	from, err := filepath.EvalSymlinks(wd) // the kernel resolves ".." from the real directory
	if err != nil {
		return "", err
	}
	to, err := filepath.EvalSymlinks(path)
	if err != nil {
		return "", err
	}
	rel, err := filepath.Rel(from, to)
	return wd + string(filepath.Separator) + rel, err // not Join, which would remove the ".."
}

// listSources returns the files and directories that a program is built from. The directories reveal added files.
// Downloaded modules are left out, because go.mod and go.sum pin them.
func listSources(dir string, args []string) (map[string]bool, error) {
	cmd := goCommand(dir, append([]string{"list", "-deps", "-json=Dir,Module,EmbedFiles"}, args...))
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("listing the sources of %v: %w\n%s", args, err, &stderr)
	}

	type module struct {
		Dir, Version string // a local module has no version
		Replace      *module
	}
	paths := map[string]bool{}
	for packages := json.NewDecoder(bytes.NewReader(out)); packages.More(); {
		var p struct {
			Dir        string
			Module     *module // nil in the standard library
			EmbedFiles []string
		}
		if err := packages.Decode(&p); err != nil {
			return nil, err
		}

		m := p.Module
		if m != nil && m.Replace != nil {
			m = m.Replace
		}
		if m == nil || m.Version != "" {
			continue
		}

		paths[filepath.Join(m.Dir, "go.mod")] = true
		paths[filepath.Join(m.Dir, "go.sum")] = true
		paths[p.Dir] = true
		for _, file := range p.EmbedFiles {
			for path := filepath.Join(p.Dir, file); path != p.Dir; path = filepath.Dir(path) {
				paths[path] = true
			}
		}

		entries, err := os.ReadDir(p.Dir)
		if err != nil {
			return nil, err
		}
		for _, e := range entries { // including files that build tags exclude, because an edit may change the tags
			if e.Type().IsRegular() && !strings.HasSuffix(e.Name(), "_test.go") {
				paths[filepath.Join(p.Dir, e.Name())] = true
			}
		}
	}
	return paths, nil
}
