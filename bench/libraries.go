package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// library is the package for one language.
//
// `libraries/DIR/check bench` builds its program in bench/libraries/DIR and prints the command. The program takes a
// part, the seconds for it, and for the part "requests" the guards. It starts a node and Redis, lets the candidates
// take turns, and prints "CANDIDATE FIGURE" for each turn after the warm-up.
type library struct {
	name, dir   string
	tools       []string // that building and running need
	application string
	redis       string  // the usual client
	forGuard    float64 // seconds of requests
	forChecks   float64 // seconds
}

var libraries = []library{
	{"Node.js", "node", []string{"node", "npm"}, "Express", "node-redis", 5.5, 10},
	{"Python", "python", []string{"python3"}, "FastAPI in one uvicorn worker", "redis-py with hiredis", 2, 3},
	{"Java", "java", []string{"java", "javac", "mvn"}, "Spring Security on Tomcat", "Jedis", 6, 14},
}

// candidates has the rows for the names that the programs print.
var candidates = map[string]string{
	"redis": "Redis denylist", "revokd": "revokd", "once": "revokd, verify once", "none": "no revocation",
	"get": "Redis GET", "known": "a token seen before", "new": "a new token",
}

func runLibraries(ctx context.Context, r *Result, o options) error {
	for _, l := range libraries {
		if tool := l.missing(); tool != "" {
			r.absent("the library for "+l.name, fmt.Errorf("%s is not installed", tool))
			continue
		}
		if o.quick {
			if l.dir == "java" {
				r.note("A quick run leaves Java out, because Maven and the start of Spring take a minute.")
				continue
			}
			l.forGuard, l.forChecks = 0.25, 0.5
		}
		if err := l.measure(ctx, r, o); err != nil {
			r.fail(l.name, err)
		}
	}
	return ctx.Err()
}

func (l library) missing() string {
	for _, tool := range append([]string{"redis-server"}, l.tools...) {
		if _, err := exec.LookPath(tool); err != nil {
			return tool
		}
	}
	return ""
}

func (l library) measure(ctx context.Context, r *Result, o options) error {
	program, err := l.command(ctx, o, "bench")
	if err != nil {
		return err
	}
	if err := l.requests(ctx, r, o, program); err != nil || o.front {
		return err
	}
	if err := l.checks(ctx, r, o, program); err != nil || o.quick {
		return err
	}
	return l.workers(ctx, r, o)
}

// command builds something of the library, and returns the command that runs it.
func (l library) command(ctx context.Context, o options, word string) ([]string, error) {
	progress("%s: building the %s", l.name, word)
	out, err := outputOf(ctx, o, filepath.Join(o.root, "libraries", l.dir, "check"), word)
	first, _, _ := strings.Cut(out, "\n")
	return strings.Fields(first), err
}

func (l library) requests(ctx context.Context, r *Result, o options, program []string) error {
	guards := []string{"redis", "revokd", "once"}
	if !o.front {
		guards = append(guards, "none")
	}
	table := Table{
		ID: "libraries/request/" + l.dir, Title: l.name + ": the whole request, " + l.application,
		Reference: candidates["redis"], Ratio: "requests", Higher: true,
		Note: "16 connections, HS256, tokens of about 500 bytes. One request in 50 brings a new token. " +
			"The denylist is one `GET` of the token's id with " + l.redis + ", so it knows no sessions or users. " +
			"Node and Redis are on loopback, without TLS. \"Verify once\" is an option of the library.",
	}
	seconds := fmt.Sprint(l.forGuard * float64(len(guards)))
	progress("%s", table.Title)
	rates, err := takeTurns(ctx, o, slices.Concat(program, []string{"requests", seconds}, guards))
	if err != nil {
		return err
	}
	r.table(table)
	for _, guard := range guards {
		// Single turns are too unsteady for a median. All have the same number of requests, so their times add up.
		for turns := range slices.Chunk(rates[guard], max(1, (len(rates[guard])+2)/3)) {
			var took float64
			for _, rate := range turns {
				took += 1 / rate
			}
			r.add(table.ID, candidates[guard], table.Ratio, "/s", float64(len(turns))/took, nil)
		}
	}
	return nil
}

func (l library) checks(ctx context.Context, r *Result, o options, program []string) error {
	run := func(part, id, name string) error {
		table := Table{
			ID: "libraries/check/" + id, Title: name + ": what a check costs the application",
			Reference: candidates["get"], Ratio: "processor time",
			Note: "One check after the other, beside " + l.redis + ". Tokens have about 500 bytes. Loopback, no TLS.",
		}
		progress("%s", table.Title)
		costs, err := takeTurns(ctx, o, slices.Concat(program, []string{part, fmt.Sprint(l.forChecks)}))
		if err != nil {
			return err
		}
		r.table(table)
		for _, candidate := range []string{"get", "known", "new"} {
			for _, cost := range costs[candidate] {
				r.add(table.ID, candidates[candidate], table.Ratio, "us", cost, nil)
			}
		}
		return nil
	}
	if err := run("checks", l.dir, l.name); err != nil || l.dir != "python" {
		return err
	}
	return run("asyncio", "asyncio", "Python with asyncio")
}

// takeTurns runs a program of bench/libraries, and returns the figures of each candidate.
func takeTurns(ctx context.Context, o options, command []string) (map[string][]float64, error) {
	out, err := outputOf(ctx, o, command...)
	if err != nil {
		return nil, err
	}
	figures := map[string][]float64{}
	for line := range strings.SplitSeq(strings.TrimSpace(out), "\n") {
		name, text, _ := strings.Cut(line, " ")
		value, err := strconv.ParseFloat(text, 64)
		if err != nil || candidates[name] == "" {
			return nil, fmt.Errorf("%s: the line %q is no figure", strings.Join(command, " "), line)
		}
		figures[name] = append(figures[name], value)
	}
	return figures, nil
}

// workers lets the conformance suite measure 16 processes of the library beside three nodes.
func (l library) workers(ctx context.Context, r *Result, o options) error {
	service, err := l.command(ctx, o, "service")
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "libraries")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	suite, file := filepath.Join(dir, "conformance"), filepath.Join(dir, "samples.json")
	if _, err := outputOf(ctx, o, "go", "build", "-o", suite, "./libraries/conformance"); err != nil {
		return err
	}
	const crew = "Three nodes with TLS and 16 processes share the cores. A round counts its slowest process. "
	for _, part := range []struct{ name, rounds, title, note string }{
		{
			"delay", "300", "From the acknowledgement of a revocation until 16 workers refuse the token",
			"The time ends with the callback `onRevoked`, which comes one call after the token stops to pass. " +
				"300 rounds count. \"Cold\" has the 270 rounds before them, in processes that have just started.",
		},
		{
			"failover", "10", "From the kill of a node until 16 workers judge new tokens again",
			"There are 10 rounds, so the p99 is the slowest of 160 failovers.",
		},
	} {
		progress("%s: %s", l.name, part.title)
		command := []string{suite, "-parts", part.name, "-rounds", part.rounds, "-samples", file}
		if _, err := outputOf(ctx, o, append(command, service...)...); err != nil {
			return err
		}
		var samples struct{ Cold, Warm []time.Duration }
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		if err := json.Unmarshal(text, &samples); err != nil {
			return err
		}
		id := "libraries/" + part.name
		r.table(Table{ID: id, Title: part.title, Note: crew + part.note})
		r.add(id, l.name, "p50", "ms", percentileInMs(samples.Warm, 50), nil)
		r.add(id, l.name, "p99", "ms", percentileInMs(samples.Warm, 99), nil)
		if part.name == "delay" {
			r.add(id, l.name, "p99, cold", "ms", percentileInMs(samples.Cold, 99), nil)
		}
	}
	return nil
}

func percentileInMs(samples []time.Duration, percent int) float64 {
	return slices.Sorted(slices.Values(samples))[(len(samples)*percent+99)/100-1].Seconds() * 1000
}

// outputOf runs a command in the root of the repository. An interrupt also ends the servers that it has started.
func outputOf(ctx context.Context, o options, command ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir, cmd.Env, cmd.Stderr = o.root, append(os.Environ(), "REVOKD_BIN="+o.program), &stderr
	cmd.SysProcAttr = dieWithParent(nil)
	cmd.SysProcAttr.Setpgid = true
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	cmd.WaitDelay = 10 * time.Second
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", strings.Join(command, " "), err, lastLines(stderr.String()))
	}
	return string(out), nil
}
