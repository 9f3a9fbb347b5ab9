// Command logouts sends the same requests to the same applications with the last release of a library and with today's,
// and compares which tokens work afterwards. README.md describes the applications and the findings.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/revokd/revokd/internal/testkit/agentproc"
)

const secret = "the secret that signs the tokens of this test"

var (
	program = flag.String("revokd", os.Getenv("REVOKD_BIN"), "absolute path of the program for the node")
	sample  = flag.Bool("sample", false, "send only a few requests to each route")
	only    = flag.String("only", "", "send only the requests whose description has this text")
)

func main() {
	flag.Parse()
	if flag.NArg() != 2 {
		fmt.Fprintln(os.Stderr, "usage: logouts [flags] 'COMMAND OF THE RELEASE' 'COMMAND OF TODAY'")
		os.Exit(2)
	}
	if err := run(flag.Arg(0), flag.Arg(1)); err != nil {
		fmt.Fprintf(os.Stderr, "FAIL\n%v\n", err)
		os.Exit(1)
	}
}

// run starts a node, runs both commands against it, and returns the findings as an error.
func run(released, today string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	home, err := os.MkdirTemp("", "logouts")
	if err != nil {
		return err
	}
	defer os.RemoveAll(home)

	if err := os.WriteFile(filepath.Join(home, "secret"), []byte(secret), 0o600); err != nil {
		return err
	}
	node, err := agentproc.Start(ctx, agentproc.Config{Dir: home, Env: []string{"HOME=" + home}, Args: []string{
		*program, "agent", "--api-addr", "127.0.0.1:0", "--jwt-secret-file", "secret", "--durability", "memory",
	}})
	if err != nil {
		return err
	}
	defer node.Kill()

	places := []string{inCookies, inHeader}
	if *sample {
		places = places[:1] // starting the applications takes most of the time
	}

	began, j := time.Now(), newJudge()
	for _, place := range places {
		var then, now outcomes
		var thenErr, nowErr error
		var both sync.WaitGroup
		both.Go(func() { then, thenErr = play(ctx, "the release", released, node.URL, place) })
		both.Go(func() { now, nowErr = play(ctx, "today", today, node.URL, place) })
		both.Wait()
		if err := errors.Join(thenErr, nowErr); err != nil {
			return err
		}
		j.compare(then, now)
	}

	// Only a run of the whole table shows that a permit is unused.
	if !*sample && *only == "" {
		j.findStalePermits()
	}
	if j.requests == 0 {
		return errors.New("no request was sent")
	}
	if len(j.findings) > 0 {
		slices.Sort(j.findings)
		return errors.New(strings.Join(j.findings, "\n"))
	}
	fmt.Printf("ok  logouts: %d requests to %d applications, %d permitted findings (%.1f s)\n",
		j.requests, len(j.applications), j.permitted, time.Since(began).Seconds())
	return nil
}
