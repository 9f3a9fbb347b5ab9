package main

import (
	"context"
	"fmt"
	"time"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
)

const (
	filterModeName = "revokd in Filter mode"
	limitName      = "0.5 s" // goals are ratios, so a limit in seconds is a contender
	// startLimit is the time in which a starting client must give its first right answer.
	startLimit = 500 * time.Millisecond
)

func startTable(count int) string {
	return fmt.Sprintf("Start of a Go client, %s revoked tokens", size(count))
}

// measureStarts starts a client in each mode beside a node that has count revoked tokens.
func (r *rig) measureStarts(ctx context.Context, table string, n *node, count int) error {
	r.add(table, limitName, firstAnswer, startLimit.Seconds())
	cfg := client.Config{Addrs: []string{n.addr}}
	if err := r.measureStart(ctx, table, revokdName, cfg, count); err != nil {
		return err
	}
	cfg.Mode = client.Filter
	return r.measureStart(ctx, table, filterModeName, cfg, count)
}

// measureStart checks a revoked and a good token a hundred times a second, from the return of Open until the replica is
// ready. Each verdict must be right.
func (r *rig) measureStart(ctx context.Context, table, subject string, cfg client.Config, count int) error {
	began := time.Now()
	c, err := client.Open(ctx, cfg)
	if err != nil {
		return err
	}
	defer c.Close()

	for i, ready := 0, false; !ready; i++ {
		ready = c.Status().Ready
		for want, l := range map[revocation.Status]login{
			revocation.Revoked: revokedLogin(i%count, 1), revocation.Active: newLogin(),
		} {
			p, err := newProbe(l, beforeCutoff)
			if err != nil {
				return err
			}
			if v := c.Check(p.claims); v.Status != want {
				return fmt.Errorf("%s: %s after Open a token is %s (%s), want %s",
					subject, time.Since(began), v.Status, v.Cause, want)
			}
		}
		if i == 0 {
			r.add(table, subject, firstAnswer, time.Since(began).Seconds())
		}

		pause, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
		_ = c.Ready(pause) // the next turn asks again
		cancel()
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	r.add(table, subject, complete, time.Since(began).Seconds())
	return nil
}
