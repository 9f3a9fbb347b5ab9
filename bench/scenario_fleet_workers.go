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

// worker is a process that checks tokens and does nothing else. It reads lines, and answers each with one:
//
//	open URL                   closes its client, makes one for a URL with one of workerSchemes, and answers "open"
//	CALLERS ID TOKEN ID ...    the number of tokens that it has accepted. With 0 callers it checks nothing. Only the
//	                           worker for Node.js can have more than one
//	time ID TOKEN ID ...       the nanoseconds of each check that has accepted its token
//	filter                     the state of the filter or "none", and how many tokens it has cleared
//	hit ID TOKEN               1 if it has accepted the token from memory, else 0
//	block ID TOKEN             Node.js: checks, blocks its event loop for 1 s, and answers 1 if it has accepted
//	fork ID TOKEN              Python: the same for a child that checks, works for 0.25 s, and ends with os._exit
type worker struct {
	cmd *exec.Cmd

	mu  sync.Mutex // held from a line to its answer
	in  io.Writer
	out *bufio.Reader
}

// The contenders beside revokdName, which has default settings, and redisName.
const (
	filterName    = "revokd, `filter=True`"
	noFilterName  = "revokd, `filter=False`"
	nodeRedisName = "node-redis with its cache"
)

// workerSchemes tell a worker which contender to be.
var workerSchemes = map[string]string{
	revokdName: "http", filterName: "filter+http", noFilterName: "nofilter+http",
	redisName: "redis", nodeRedisName: "cache+redis",
}

func loadsFilter(name string) bool { return name == revokdName || name == filterName }

// words returns a login as a worker reads it.
func (l login) words() string { return l[tokenShape] + " " + l.token() }

func (r *rig) startWorker(flags []string) (*worker, error) {
	return r.startWorkerWith(slices.Insert(strings.Fields(r.command), 1, flags...))
}

func (r *rig) startWorkerWith(args []string) (*worker, error) {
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

// ask sends one line, and returns the answer.
func (w *worker) ask(words ...any) (string, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, unsent := fmt.Fprintln(w.in, words...)
	answer, err := w.out.ReadString('\n')
	if err = cmp.Or(unsent, err); err != nil {
		w.stop() // for its exit status
		return "", fmt.Errorf("a worker of %s has ended with %v: %w", w.cmd.Args[0], w.cmd.ProcessState, err)
	}
	return strings.TrimSpace(answer), nil
}

// check fails unless the worker accepts so many of the logins.
func (w *worker) check(callers, want int, logins ...string) error {
	got, err := w.ask(callers, strings.Join(logins, " "))
	if err == nil && got != strconv.Itoa(want) {
		err = fmt.Errorf("a worker has accepted %s of %d tokens instead of %d", got, len(logins), want)
	}
	return err
}

// open makes the worker a new client of a server, and checks a token, with which a library starts to work.
func (w *worker) open(name, addr string) error {
	if _, err := w.ask("open", workerSchemes[name]+"://"+addr); err != nil {
		return err
	}
	return w.check(1, 1, newLogin().words())
}

// connect opens the worker, and prepares it.
func (w *worker) connect(ctx context.Context, name, addr string) error {
	if err := w.open(name, addr); err != nil {
		return err
	}
	return w.prepare(ctx, name)
}

// prepare returns when the worker can be timed: a filter is at work, and revoked tokens are rejected.
func (w *worker) prepare(ctx context.Context, name string) error {
	if !loadsFilter(name) {
		return w.check(1, 0, revokedLogin(0, 1).words())
	}

	// Until the filter has cleared a token, it is the node that would reject the revoked ones.
	if err := w.awaitFilter(ctx, 1000, 1); err != nil {
		return err
	}
	var revoked []string
	for i := range shapes {
		revoked = append(revoked, revokedLogin(i, len(shapes)).words())
	}
	return w.check(1, 0, revoked...)
}

// awaitFilter checks up to so many new tokens a second, until the filter is on and has cleared a number of them.
func (w *worker) awaitFilter(ctx context.Context, perSecond, tokens int) error {
	const steps = 20 // a second
	for deadline, ticks := time.Now().Add(patience), time.Tick(time.Second/steps); ; <-ticks {
		if err := w.check(1, perSecond/steps, newLogins(perSecond/steps)...); err != nil {
			return err
		}
		answer, err := w.ask("filter")
		if err != nil {
			return err
		}

		var state string
		var cleared int
		if _, err := fmt.Sscan(answer, &state, &cleared); err != nil {
			return fmt.Errorf("a worker says %q of its filter: %w", answer, err)
		}
		if state == "on" && cleared >= tokens {
			return nil
		}
		underWay := state == "none" || state == "loading" || state == "on"
		if !underWay || ctx.Err() != nil || time.Now().After(deadline) {
			return fmt.Errorf("a worker's filter has the state %s, and has cleared %d tokens", state, cleared)
		}
	}
}

// warmUp lets the worker make so many calls to its server, some of them at once. A cache also meets tokens again.
func (w *worker) warmUp(calls int, name string) error {
	const perLine = 10
	for line := range calls / perLine {
		logins := newLogins(perLine)
		if err := w.check(0, 0, logins[0]); err != nil {
			return err
		}
		if name != redisName {
			logins = append(logins, logins...)
		}
		good := len(logins)
		if loadsFilter(name) { // only revoked tokens make calls, whose code the long polls need too
			for range perLine {
				logins = append(logins, revokedLogin(0, 1).words())
			}
		}

		callers := 1
		if line%8 == 0 {
			callers = perLine
		}
		if err := w.check(callers, good, logins...); err != nil {
			return err
		}
	}
	return nil
}

// timeNewTokens is a turn in which the worker times its own checks, so that the pipes do not count.
func (w *worker) timeNewTokens(span time.Duration) (s sample, err error) {
	const perLine = 32
	for began := time.Now(); time.Since(began) < span; {
		answer, err := w.ask("time", strings.Join(newLogins(perLine), " "))
		if err != nil {
			return s, err
		}
		times := strings.Fields(answer)
		if len(times) != perLine {
			return s, fmt.Errorf("a worker has accepted %d of %d good tokens", len(times), perLine)
		}

		for _, text := range times {
			took, err := time.ParseDuration(text + "ns")
			if err != nil {
				return s, err
			}
			s.latencies = append(s.latencies, took)
		}
	}
	return s, nil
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
