package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// worker is a process that checks tokens and does nothing else. Its argument is the URL of a node or of Redis.
//
// It reads lines "CALLERS ID TOKEN ID TOKEN ...", and answers each with the number of tokens that it has accepted. With
// 0 callers it checks nothing. Only the worker for Node.js can have more than one.
type worker struct {
	cmd *exec.Cmd

	mu  sync.Mutex // held from a line to its answer
	in  io.Writer
	out *bufio.Reader
}

// words returns a login as a worker reads it.
func (l login) words() string { return l[tokenShape] + " " + l.token() }

func (r *rig) startWorker(url string, flags []string) (*worker, error) {
	args := append(slices.Insert(strings.Fields(r.command), 1, flags...), url)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Stderr, cmd.SysProcAttr = r.dir, os.Stderr, dieWithParent()
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "NODE_ENV=production"}
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}

	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return &worker{cmd: cmd, in: in, out: bufio.NewReader(out)}, nil
}

func (w *worker) stop() {
	_ = w.cmd.Process.Kill() // it may have ended
	_ = w.cmd.Wait()
}

// check sends one line, and fails unless the worker accepts so many of its logins.
func (w *worker) check(callers, want int, logins ...string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, err := fmt.Fprintln(w.in, callers, strings.Join(logins, " ")); err != nil {
		return err
	}

	answer, err := w.out.ReadString('\n')
	if err != nil {
		return fmt.Errorf("a worker has ended: %w", err)
	}
	if got := strings.TrimSpace(answer); got != strconv.Itoa(want) {
		return fmt.Errorf("a worker has accepted %s of %d tokens instead of %d", got, len(logins), want)
	}
	return nil
}

// warmUp makes sure that the worker tells a revoked token from good ones, and lets it make so many calls to its server,
// some of them at once. A library also meets cached tokens.
func (w *worker) warmUp(calls int, caches bool) error {
	if err := w.check(1, 0, revokedLogin(0, 1).words()); err != nil {
		return err
	}

	const perLine = 10
	for line := range calls / perLine {
		logins := newLogins(perLine)
		if err := w.check(0, 0, logins[0]); err != nil {
			return err
		}
		if caches {
			logins = append(logins, logins...)
		}
		callers := 1
		if line%8 == 0 {
			callers = perLine
		}
		if err := w.check(callers, len(logins), logins...); err != nil {
			return err
		}
	}
	return nil
}

// workTime is cpuTime without the compiler threads of a JVM, which fall idle in a service that has run for a while.
func workTime(pids []int) time.Duration {
	used := cpuTime(pids)
	for _, pid := range pids {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid)) // the pattern is valid
		for _, thread := range threads {
			if !strings.Contains(procField(thread+"/status", "Name"), "CompilerThre") {
				continue
			}
			var compiled time.Duration
			stat, _ := os.ReadFile(thread + "/schedstat") // without it, the compiler counts
			_, _ = fmt.Sscan(string(stat), &compiled)
			used -= compiled
		}
	}
	return used
}

func newLogins(count int) []string {
	logins := make([]string, count)
	for i := range logins {
		logins[i] = newLogin().words()
	}
	return logins
}

// inParallel calls f for the numbers below count. Only a few calls run at a time, so that no check times out.
func inParallel(ctx context.Context, count int, f func(i int) error) error {
	const lanes = 3
	var wg sync.WaitGroup
	var failure firstError
	for lane := range lanes {
		wg.Go(func() {
			for i := lane; i < count && failure.get() == nil; i += lanes {
				failure.set(cmp.Or(f(i), ctx.Err()))
			}
		})
	}
	wg.Wait()
	return failure.get()
}
