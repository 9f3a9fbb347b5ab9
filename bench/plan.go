package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"
)

// passes is how often the rows of the first page are measured.
const passes = 3

// job is one process: a whole scenario, or one pass of its front form.
type job struct {
	scenario
	pass int // 0: the whole scenario
}

// resultName names a job and its file.
func resultName(scenario string, pass int) string {
	if pass == 0 {
		return scenario
	}
	return fmt.Sprintf("%s-front%d", scenario, pass)
}

func (j job) String() string { return resultName(j.name, j.pass) }

func (j job) file(dir string) string { return filepath.Join(dir, j.String()+".json") }

func (j job) expected() time.Duration {
	if j.pass > 0 {
		return time.Duration(j.frontSeconds) * time.Second
	}
	return time.Duration(j.seconds) * time.Second
}

// jobs orders a run. The passes stand at its start, middle and end, so that their range shows how the machine drifts.
func jobs(chosen []scenario, o options) []job {
	total := 0
	for _, s := range chosen {
		total += s.seconds
	}
	var between [passes][]job // after each pass
	before := 0
	for _, s := range chosen {
		i := before * (passes - 1) / total
		between[i] = append(between[i], job{scenario: s})
		before += s.seconds
	}
	var list []job
	for i := range passes {
		for _, s := range chosen {
			if s.frontSeconds > 0 && (i == 0 || !o.quick) {
				list = append(list, job{s, i + 1})
			}
		}
		if !o.front {
			list = append(list, between[i]...)
		}
	}
	return list
}

// done reports whether the directory holds a result of the job that nothing speaks against.
func (j job) done(dir string) bool {
	r, err := readResult(j.file(dir))
	return err == nil && len(r.Failed) == 0 && !r.disturbed()
}

// runJobs goes on after a failure, and ends with a list of what each job took.
func runJobs(ctx context.Context, list []job, o options) (failed int) {
	var left time.Duration
	for _, j := range list {
		left += j.expected()
	}
	summary := ""
	for i, j := range list {
		fmt.Printf("== %d of %d, about %s left: %s: %s\n", i+1, len(list), left, j, j.about)
		began := time.Now()
		err := runProcess(ctx, j, o)
		line := fmt.Sprintf("== %s took %.0f s, expected %.0f s", j, time.Since(began).Seconds(), j.expected().Seconds())
		switch {
		case err != nil:
			failed++
			line += fmt.Sprintf(", FAILED: %v", err)
		case !j.done(o.dir):
			line += ", NOT QUIET"
		}
		fmt.Println(line)
		summary += line + "\n"
		left -= j.expected()
		if ctx.Err() != nil {
			break
		}
	}
	fmt.Print("\n" + summary)
	return failed
}

// runProcess runs a job in a process of its own, which writes its result. If it does not, a result says so.
func runProcess(ctx context.Context, j job, o options) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 3*j.expected()+2*time.Minute)
	defer cancel()
	if err := os.Remove(j.file(o.dir)); err != nil && !os.IsNotExist(err) {
		return err
	}
	began := time.Now()
	cmd := exec.CommandContext(ctx, self, "-child", j.name, "-pass", strconv.Itoa(j.pass), "-out", o.dir,
		"-profile", o.profile, "-program", o.program, "-quick="+strconv.FormatBool(o.quick))
	if j.isolated && os.Geteuid() == 0 {
		cmd.SysProcAttr = isolated()
	}
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	tmp, err := openTemp() // what the process leaves when it is killed goes too
	if err != nil {
		return err
	}
	defer os.RemoveAll(tmp)
	cmd.Env = append(os.Environ(), "TMPDIR="+tmp)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 20 * time.Second // in which it ends the servers that it has started
	err = cmd.Run()
	if _, missing := os.Stat(j.file(o.dir)); missing != nil {
		r := newResult(j, o)
		r.Began, r.Ended, r.Failed = began, time.Now(), []string{fmt.Sprintf("the process: %v", err)}
		return errors.Join(err, r.write(o.dir))
	}
	return err
}

// openTemp makes a temporary directory that servers of other users can enter.
func openTemp() (string, error) {
	dir, err := os.MkdirTemp("", "revokd-bench")
	if err != nil {
		return "", err
	}
	return dir, os.Chmod(dir, 0o755)
}
