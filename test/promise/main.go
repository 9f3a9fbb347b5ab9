// Command promise checks that Go programs which follow the last release's user docs still compile. .ci/api runs it.
//
//	promise [-list] RELEASE TODAY
//
// Both arguments are source trees. It compares the names that users can reach from the release's documented API with
// today's (surface.go, compare.go), and checks the release's examples and the whole programs of its pages against
// today's code (programs.go). It fails on a break that today's .ci/breaks.txt does not list, and on an entry that
// excuses nothing (breaks.go).
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
)

func main() {
	log.SetFlags(0)
	list := flag.Bool("list", false, "print the guarded names and programs")
	flag.Parse()
	if flag.NArg() != 2 {
		log.Fatal("usage: promise [-list] RELEASE TODAY")
	}

	guarded := io.Discard
	if *list {
		guarded = os.Stdout
	}
	if err := check(guarded, flag.Arg(0), flag.Arg(1)); err != nil {
		log.Fatal(err)
	}
	log.Print("the release's documented Go API and programs have no break but those in ", breaksFile)
}

// check returns an error unless today's tree lists exactly its breaks. It writes what it guards to w.
func check(w io.Writer, releaseDir, todayDir string) error {
	text, err := os.ReadFile(filepath.Join(todayDir, breaksFile))
	if err != nil {
		return err
	}
	steps, err := parseBreaks(string(text))
	if err != nil {
		return err
	}
	docs, err := readUserDocs(releaseDir)
	if err != nil {
		return err
	}

	names, err := brokenNames(w, releaseDir, todayDir, docs)
	if err != nil {
		return err
	}
	programs, err := brokenPrograms(w, releaseDir, todayDir, docs)
	if err != nil {
		return err
	}
	return errors.Join(excuse(steps, "go", names), excuse(steps, "program", programs))
}

// brokenNames compares the release's guarded names with today's.
func brokenNames(w io.Writer, releaseDir, todayDir string, docs userDocs) (breaks, error) {
	release, err := loadModule(releaseDir)
	if err != nil {
		return nil, err
	}
	today, err := loadModule(todayDir)
	if err != nil {
		return nil, err
	}

	s := newSurface(release, docs)
	if len(s.names) == 0 {
		return nil, fmt.Errorf("%s has no documented API", releaseDir)
	}
	for _, name := range s.list() {
		fmt.Fprintln(w, "go", name)
	}
	return compare(s, today), nil
}
