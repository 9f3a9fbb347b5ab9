package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/revokd/revokd/internal/testkit/oracle"
)

// downtime is the time from stopping the only node to starting it again.
const downtime = 3 * time.Second

// onlyNode restarts the only node under a library with default settings and real clocks. No call may fail.
func (s *suite) onlyNode() (string, error) {
	c, err := newCluster(oracle.NewHistory(2, 0))
	defer c.close()
	if err != nil {
		return "", err
	}

	n, err := c.startAlone()
	if err != nil {
		return "", err
	}

	create := object{"url": c.url([]string{n.api}), "frozen": false, "follower": s.follows(), "wait": true}
	if _, err := s.library.do("create", create); err != nil {
		return "", err
	}
	// Warm the library up before the first restart, because a JVM's first call loads classes for seconds.
	if err := s.expect(c.newToken("ann", "s"), "active", ""); err != nil {
		return "", err
	}

	// Restart the node under load, once gracefully and once by a kill.
	var away []time.Duration
	calls := 0
	for _, signal := range []os.Signal{syscall.SIGTERM, os.Kill} {
		restarted := make(chan error, 1)
		go func() {
			took, err := c.bounce(n, signal)
			away = append(away, took.Round(100*time.Millisecond))
			restarted <- err
		}()
		made, err := s.load(c, func() bool { return len(restarted) > 0 })
		if err := cmp.Or(<-restarted, err); err != nil {
			return "", fmt.Errorf("in restarts of %v: %w", away, err)
		}
		calls += made
	}

	_, err = s.library.do("close", nil)
	return fmt.Sprintf("none of %d calls fails in restarts of %v", calls, away), err
}

// bounce restarts a node, which serves for a while before and after. It returns how long the node was away.
func (c *cluster) bounce(n *node, signal os.Signal) (time.Duration, error) {
	time.Sleep(1500 * time.Millisecond) // so that calls are in flight and verdicts cached
	stopped := time.Now()
	if err := c.stop(n, signal); err != nil {
		return 0, err
	}

	time.Sleep(downtime - time.Since(stopped)) // the outage itself
	err := c.start(n)
	away := time.Since(stopped)
	time.Sleep(time.Second) // so that new calls compete with those that have waited
	return away, err
}

// load sends checks, rotations and logouts at a fixed rate until done, and returns their number.
func (s *suite) load(c *cluster, done func() bool) (int, error) {
	var verdicts, receipts []<-chan reply
	var loggedOut []*oracle.Token
	login := func() *oracle.Token { return c.newToken(fmt.Sprint("u", tokensMade), fmt.Sprint("s", tokensMade)) }
	for cached := login(); !done(); time.Sleep(50 * time.Millisecond) { // 80 calls a second
		verdicts = append(verdicts,
			s.library.send("check", object{"token": cached.Text}),
			s.library.send("check", object{"token": login().Text}),
			s.library.send("rotate", object{"token": login().Text}))
		t := login()
		loggedOut = append(loggedOut, t)
		receipts = append(receipts, s.library.send("write", object{"kind": "logout", "token": t.Text}))
	}

	var failures []error
	for want, answers := range map[string][]<-chan reply{"active": verdicts, "": receipts} {
		for _, answer := range answers {
			r, err := s.library.await(answer)
			if err := cmp.Or(err, expect(r, want, "")); err != nil {
				failures = append(failures, err)
			}
		}
	}
	calls := len(verdicts) + len(receipts)
	if failures != nil {
		return calls, fmt.Errorf("%d of %d calls fail, such as: %w", len(failures), calls, failures[0])
	}

	// Each acknowledged logout must have survived the restart.
	for _, t := range loggedOut {
		failures = append(failures, s.expect(t, "revoked", ""))
	}
	return calls, errors.Join(failures...)
}
