package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/testkit/oracle"
)

// workerPool is the setup of a measurement: three nodes with TLS, and 16 test services with real clocks and default
// settings.
type workerPool struct {
	*cluster
	workers  []*service
	follower bool
}

// measure takes cold warm-up samples and then rounds real ones, and summarizes the real ones. -rounds scales both
// numbers.
func (s *suite) measure(
	cold, rounds int, sample func(*workerPool, int) (time.Duration, error),
) (result string, err error) {
	if *chosenRounds > 0 {
		cold, rounds = cold**chosenRounds/rounds, *chosenRounds
	}

	cluster, err := startCluster(oracle.NewHistory(2, 0), nil)
	defer cluster.close()
	if err != nil {
		return "", err
	}

	c := &workerPool{cluster: cluster, follower: s.follows()}
	for range 16 {
		w, err := startService(s.command)
		if err != nil {
			return "", err
		}
		defer func() { _ = w.stop() }() // the function run checks that a service exits cleanly
		c.workers = append(c.workers, w)
	}

	var samples []time.Duration
	for round := range cold + rounds {
		took, err := sample(c, round)
		if err != nil {
			return "", err
		}
		samples = append(samples, took)
	}

	if *samplesFile != "" {
		all := encode(object{"cold": samples[:cold], "warm": samples[cold:]})
		if err := os.WriteFile(*samplesFile, all, 0o600); err != nil {
			return "", err
		}
	}

	samples = slices.Sorted(slices.Values(samples[cold:]))
	ms := func(percent int) float64 { return samples[(rounds*percent+99)/100-1].Seconds() * 1000 } // nearest rank
	return fmt.Sprintf("the slowest of 16 workers in %d rounds: median %.1f ms, p99 %.1f ms", rounds, ms(50), ms(99)), nil
}

// each runs fn for all workers at the same time.
func (c *workerPool) each(fn func(int, *service) error) error {
	errs := make([]error, len(c.workers))
	var wg sync.WaitGroup
	for i, w := range c.workers {
		wg.Go(func() { errs[i] = fn(i, w) })
	}
	wg.Wait()
	return cmp.Or(errs...)
}

// create gives each worker a client that lists all nodes, beginning with the node whose index first returns.
func (c *workerPool) create(first func(worker int) int) error {
	return c.each(func(i int, w *service) error {
		var addresses []string
		for j := range c.nodes {
			addresses = append(addresses, c.nodes[(first(i)+j)%len(c.nodes)].api)
		}
		_, err := w.do("create", object{"url": c.url(addresses), "frozen": false, "follower": c.follower})
		return err
	})
}

// answered checks a new token until all workers call it active, and returns when the last one did.
func (c *workerPool) answered(token string) (time.Time, error) {
	times := make([]time.Time, len(c.workers))
	err := c.each(func(i int, w *service) error {
		return until(func() error {
			r, err := w.do("check", object{"token": token})
			times[i] = r.at
			return cmp.Or(err, expect(r, "active", ""))
		})
	})
	return slices.MaxFunc(times, time.Time.Compare), err
}

// delay measures the time from a revocation's acknowledgement until every worker's watch callback has run. The callback
// needs the verdict Revoked, which takes one more call than it takes to stop accepting the token.
func (s *suite) delay() (string, error) {
	if !s.follows() {
		return "", errors.New("without a follower the delay is max_lag")
	}

	// The warm-up is long because a JVM compiles a method only after 200 calls, and 16 compilers occupy all cores.
	return s.measure(270, 300, func(c *workerPool, round int) (time.Duration, error) {
		if round == 0 {
			if err := c.create(func(worker int) int { return worker }); err != nil {
				return 0, err
			}
		}

		t := c.newToken("ann", "s")
		if _, err := c.answered(t.Text); err != nil {
			return 0, err
		}
		var watches []<-chan reply
		for _, w := range c.workers {
			watches = append(watches, w.send("watch", object{"token": t.Text}))
		}
		time.Sleep(20 * time.Millisecond) // let the workers become idle

		_, err := c.write(c.nodes[round%3], oracle.Application, &oracle.Request{Action: oracle.Revoke, Token: t})
		if err != nil {
			return 0, err
		}

		acknowledged, slowest := time.Now(), time.Duration(0)
		for i, w := range c.workers {
			r, err := w.await(watches[i])
			if err = cmp.Or(err, expect(r, "", "")); err != nil {
				return 0, err
			}
			slowest = max(slowest, r.at.Sub(acknowledged))
		}
		return slowest, nil
	})
}

// failover measures from the kill of a node until each worker has the verdict for a new token.
func (s *suite) failover() (string, error) {
	return s.measure(3, 30, func(c *workerPool, round int) (time.Duration, error) {
		if err := c.create(func(int) int { return round }); err != nil {
			return 0, err
		}
		if _, err := c.answered(c.newToken("ann", "s").Text); err != nil {
			return 0, err
		}
		time.Sleep(100 * time.Millisecond) // let the followers connect

		victim, killed := c.nodes[round%3], time.Now()
		c.kill(victim)
		last, err := c.answered(c.newToken("ann", "s").Text)
		return last.Sub(killed), cmp.Or(err, c.each(func(_ int, w *service) error {
			_, err := w.do("close", nil)
			return err
		}), c.restart(victim))
	})
}
