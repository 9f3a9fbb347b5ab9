package main

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
)

// Environment is the machine and what was measured on it.
type Environment struct {
	Commit   string            `json:"commit"`
	CPU      string            `json:"cpu"`
	Cores    int               `json:"cores"`
	MemoryGB int               `json:"memory_gb"`
	Kernel   string            `json:"kernel"`
	Go       string            `json:"go"`
	Servers  map[string]string `json:"servers"` // versions of those that are there
	Modules  map[string]string `json:"modules"`
}

func environment(root string) Environment {
	e := Environment{Commit: commitOf(root), Cores: runtime.NumCPU(), Go: runtime.Version(), Kernel: firstLine("uname", "-sr"), Servers: map[string]string{}, Modules: map[string]string{}}
	e.CPU = field("/proc/cpuinfo", "model name")
	var kb int
	if _, err := fmt.Sscanf(field("/proc/meminfo", "MemTotal"), "%d", &kb); err == nil {
		e.MemoryGB = (kb + 1<<19) >> 20
	}
	for name, args := range map[string][]string{
		"redis": {"redis-server", "--version"}, "memcached": {"memcached", "--version"}, "nats": {"nats-server", "--version"}, "postgresql": {postgresTool("postgres"), "--version"},
	} {
		if text := firstLine(args[0], args[1:]...); text != "" {
			e.Servers[name] = version.FindString(text)
		}
	}
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range info.Deps {
			switch m.Path {
			case "github.com/redis/go-redis/v9", "github.com/redis/rueidis", "github.com/bradfitz/gomemcache", "github.com/krakendio/bloomfilter/v2", "github.com/maypok86/otter/v2",
				"github.com/jackc/pgx/v5", "github.com/nats-io/nats.go", "github.com/golang-jwt/jwt/v5":
				e.Modules[m.Path] = m.Version
			}
		}
	}
	return e
}

var version = regexp.MustCompile(`[0-9]+\.[0-9.]+`)

// firstLine runs a program; empty if it is not there.
func firstLine(name string, args ...string) string {
	out, err := exec.Command(name, args...).Output()
	if err != nil {
		return ""
	}
	line, _, _ := strings.Cut(string(out), "\n")
	return strings.TrimSpace(line)
}

// field returns what stands behind a name in a file of lines "name: value".
func field(file, name string) string {
	f, err := os.Open(file)
	if err != nil {
		return ""
	}
	defer f.Close()
	for s := bufio.NewScanner(f); s.Scan(); {
		if k, v, ok := strings.Cut(s.Text(), ":"); ok && strings.TrimSpace(k) == name {
			return strings.TrimSpace(v)
		}
	}
	return ""
}

// dirty ends the name of a commit whose files were changed.
const dirty = "-dirty"

// commitOf names the last commit of the code. Results and pages of the manual do not count: they follow a run.
func commitOf(root string) string {
	git := func(args ...string) string {
		return firstLine("git", slices.Concat([]string{"-C", root}, args, []string{"--", ".", ":!" + published, ":!*.md"})...)
	}
	commit := git("log", "-1", "--abbrev=12", "--format=%h")
	if git("status", "--porcelain", "--untracked-files=no") != "" {
		commit += dirty
	}
	return commit
}

// machine says what kind it is.
func (e Environment) machine() string {
	return fmt.Sprintf("%d cores of %s with %d GB", e.Cores, e.CPU, e.MemoryGB)
}
