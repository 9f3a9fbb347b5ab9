package cli

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/revokd/revokd/internal/testkit/modetest"
)

// cmdCat, as in "cat FILE...", prints files.
func cmdCat(ts *testscript.TestScript, _ bool, args []string) {
	for _, name := range args {
		fmt.Fprint(ts.Stdout(), ts.ReadFile(name))
	}
}

// cmdLs prints the names in the current directory, hidden ones included.
func cmdLs(ts *testscript.TestScript, _ bool, _ []string) {
	entries, err := os.ReadDir(ts.MkAbs("."))
	ts.Check(err)
	for _, e := range entries {
		fmt.Fprintln(ts.Stdout(), e.Name())
	}
}

// cmdMode, as in "mode 600 FILE", expects these permissions.
func cmdMode(ts *testscript.TestScript, _ bool, args []string) {
	want, err := strconv.ParseUint(args[0], 8, 32)
	ts.Check(err)
	info, err := os.Stat(ts.MkAbs(args[1]))
	ts.Check(err)
	if !modetest.Has(info, fs.FileMode(want)) {
		ts.Fatalf("%s has mode %o, want %o", args[1], info.Mode().Perm(), want)
	}
}

// cmdWritable, as in "writable false DIR", is chmod -R a-w. With true it is chmod -R u+w.
func cmdWritable(ts *testscript.TestScript, _ bool, args []string) {
	writable, err := strconv.ParseBool(args[0])
	ts.Check(err)
	walk(ts, args[1], func(path string, info fs.FileInfo) {
		mode := info.Mode() &^ 0o222
		if writable {
			mode = info.Mode() | 0o200
		}
		ts.Check(os.Chmod(ts.MkAbs(path), mode))
	})
}

// cmdCpdir, as in "cpdir FROM TO", copies a directory.
func cmdCpdir(ts *testscript.TestScript, _ bool, args []string) {
	ts.Check(os.CopyFS(ts.MkAbs(args[1]), os.DirFS(ts.MkAbs(args[0]))))
}

// cmdReplace, as in "replace REGEXP TEXT FILE", replaces all matches in a file. There must be one.
func cmdReplace(ts *testscript.TestScript, _ bool, args []string) {
	pattern, text := regexp.MustCompile(args[0]), ts.ReadFile(args[2])
	if !pattern.MatchString(text) {
		ts.Fatalf("no match for %#q in %s", pattern, args[2])
	}
	ts.Check(os.WriteFile(ts.MkAbs(args[2]), []byte(pattern.ReplaceAllLiteralString(text, args[1])), 0o600))
}

// cmdCapture, as in "capture NAME REGEXP FILE", sets a variable to the first match, or to its last group if it has
// groups. The file may be stdout or stderr.
func cmdCapture(ts *testscript.TestScript, _ bool, args []string) {
	match := regexp.MustCompile(args[1]).FindStringSubmatch(ts.ReadFile(args[2]))
	if match == nil {
		ts.Fatalf("no match for %#q in %s", args[1], args[2])
	}
	ts.Setenv(args[0], match[len(match)-1])
}

// cmdSearch, as in "search [-except=NAME] REGEXP PATH...", prints the names of the files with a match, as grep -rl
// does. There must be such a file, or with ! none.
func cmdSearch(ts *testscript.TestScript, neg bool, args []string) {
	except := ""
	if name, ok := strings.CutPrefix(args[0], "-except="); ok {
		except, args = name, args[1:]
	}
	pattern, found := regexp.MustCompile(args[0]), false
	for _, root := range args[1:] {
		walk(ts, root, func(path string, info fs.FileInfo) {
			if !info.IsDir() && info.Name() != except && pattern.MatchString(ts.ReadFile(path)) {
				found = true
				fmt.Fprintln(ts.Stdout(), path)
			}
		})
	}
	if found == neg {
		ts.Fatalf("a file matches %#q: %v, want %v", pattern, found, !neg)
	}
}

// cmdAppend, as in "append FILE revokd [args]", is the shell's >>FILE. Unlike with exec, the program's standard output
// is the file itself, so it can see the size and change the mode.
func cmdAppend(ts *testscript.TestScript, _ bool, args []string) {
	file, err := os.OpenFile(ts.MkAbs(args[0]), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o666)
	ts.Check(err)
	defer file.Close()
	cmd := exec.Command(args[1], args[2:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = ts.MkAbs("."), file, ts.Stderr()
	for _, name := range []string{"PATH", "HOME", "GORACE", "REVOKD_CLUSTER_SECRET_FILE"} {
		cmd.Env = append(cmd.Env, name+"="+ts.Getenv(name))
	}
	ts.Check(cmd.Run())
}

// walk visits root and everything below it. Paths are relative to the script's directory, with slashes.
func walk(ts *testscript.TestScript, root string, visit func(path string, info fs.FileInfo)) {
	ts.Check(fs.WalkDir(os.DirFS(ts.MkAbs(".")), root, func(path string, e fs.DirEntry, err error) error {
		ts.Check(err)
		info, err := e.Info()
		ts.Check(err)
		visit(path, info)
		return nil
	}))
}
