package main

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
)

// machine says what was measured, and where.
type machine struct {
	Commit   string `json:"commit"`
	Hardware string `json:"hardware"`
	Software string `json:"software"`
}

func describe(o options) machine {
	var kb int
	_, _ = fmt.Sscan(procField("/proc/meminfo", "MemTotal"), &kb) // 0 GB shows that it is unknown
	versions := []string{"Go " + strings.TrimPrefix(runtime.Version(), "go")}
	for _, program := range [][]string{
		{"Linux", "uname", "-r"},
		{"Redis", "redis-server", "--version"},
		{"NATS", "nats-server", "--version"},
		{"nginx", "nginx", "-v"},
		{"Python", "python3", "--version"},
		{"Node.js", "node", "--version"},
		{"Java", "java", "--version"},
	} {
		out, _ := exec.Command(program[1], program[2:]...).CombinedOutput() // it may not be installed
		if number := versionNumber.Find(out); number != nil {
			versions = append(versions, fmt.Sprintf("%s %s", program[0], number))
		}
	}
	cpu := procField("/proc/cpuinfo", "model name")
	return machine{
		Commit:   commitOf(o),
		Hardware: fmt.Sprintf("%d cores of %s with %d GB", runtime.NumCPU(), cpu, (kb+1<<19)>>20),
		Software: strings.Join(versions, ", "),
	}
}

var versionNumber = regexp.MustCompile(`[0-9]+(\.[0-9]+)+`)

// dirty ends the name of a commit that is not exactly what was measured.
const dirty = "-dirty"

// commitOf names the last commit of the code. Results and Markdown do not count, because they follow a benchmark.
func commitOf(o options) string {
	git := func(args ...string) string {
		code := []string{"--", ".", ":!" + published, ":!*.md"}
		return firstLine("git", slices.Concat([]string{"-C", o.root}, args, code)...)
	}
	commit := git("log", "-1", "--abbrev=12", "--format=%h")
	if o.program != "" || git("status", "--porcelain", "--untracked-files=no") != "" {
		commit += dirty
	}
	return commit
}

// firstLine runs a program, and returns "" if that fails.
func firstLine(name string, args ...string) string {
	out, err := exec.Command(name, args...).Output()
	if err != nil {
		return ""
	}
	line, _, _ := strings.Cut(string(out), "\n")
	return strings.TrimSpace(line)
}

// procField returns a value from a file with lines "name: value", or "".
func procField(file, name string) string {
	text, _ := os.ReadFile(file) // then no line matches
	for line := range strings.Lines(string(text)) {
		k, v, _ := strings.Cut(line, ":")
		if strings.TrimSpace(k) == name {
			return strings.TrimSpace(v)
		}
	}
	return ""
}
