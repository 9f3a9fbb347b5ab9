package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
)

// features is a node with each interface that users call.
type features struct {
	*rig
	ctx     context.Context
	node    *node
	asRedis *redis.Client
	size    string // of the node, for the titles of tables
}

// measureFeatures times the features whose cost grows with their input, on a small node and a large one.
func measureFeatures(ctx context.Context, r *rig) error {
	for _, count := range []int{r.scaled(10_000), r.scaled(1_000_000)} {
		err := r.scope(func(r *rig) (err error) {
			f := &features{rig: r, ctx: ctx, size: fmt.Sprint(count, " revocations")}
			var flags []string
			if f.asRedis, flags, err = r.redisPort(); err != nil {
				return err
			}
			if f.node, err = r.filledNode(ctx, count, sessionShape+1, flags...); err != nil {
				return err
			}
			f.copies(count)
			if err := f.lists(count / 25); err != nil {
				return err
			}
			f.pages()
			f.cookies()
			return nil
		})
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// time adds a row with the cost of each of the units that work does. Its CPU time is that of this process, of the
// commands that it runs, and of the node. A failure ends up in the result, and the other rows go on.
func (f *features) time(table, subject string, units int, work func() error) {
	used := func() (all, server time.Duration) {
		var commands syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_CHILDREN, &commands) // the arguments are valid
		server = cpuTime([]int{f.node.proc.Pid()})
		return server + cpuTime([]int{os.Getpid()}) + time.Duration(commands.Utime.Nano()+commands.Stime.Nano()), server
	}
	table += ", at " + f.size

	allBefore, serverBefore := used()
	began := time.Now()
	if err := work(); err != nil {
		f.Error += fmt.Sprintf("%s: %s: %v. ", table, subject, err)
		return
	}
	took := time.Since(began)
	all, server := used()
	f.add(table, subject, mean, took.Seconds()/float64(units))
	f.add(table, subject, cpu, (all-allBefore).Seconds()/float64(units))
	f.add(table, subject, serverCPU, (server-serverBefore).Seconds()/float64(units))
}

// repeat is time for calls that follow each other.
func (f *features) repeat(table, subject string, calls int, call func(i int) error) {
	f.time(table, subject, calls, func() (err error) {
		for i := 0; i < calls && err == nil; i++ {
			err = call(i)
		}
		return err
	})
}

func (f *features) run(args ...string) error {
	cmd := exec.CommandContext(f.ctx, f.program, args...)
	cmd.Dir, cmd.Env = f.dir, []string{"HOME=" + f.dir, "REVOKD_ADDR=" + f.node.addr}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, lastLines(string(out)))
	}
	return nil
}

// fetch asks the node as a browser does, with a POST if there is a form. The answer must contain want.
func (f *features) fetch(path string, form url.Values, header http.Header, want string) error {
	method := http.MethodGet
	if form != nil {
		method, header = http.MethodPost, http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
	}
	req, err := http.NewRequestWithContext(f.ctx, method, "http://"+f.node.addr+path, strings.NewReader(form.Encode()))
	if err != nil {
		return err
	}
	if header != nil {
		req.Header = header
	}
	res, err := httpClient.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err == nil && (res.StatusCode != http.StatusOK || !strings.Contains(string(body), want)) {
		err = fmt.Errorf("status %d, want 200 and %q", res.StatusCode, want)
	}
	return err
}

func failure[T any](_ T, err error) error { return err }
