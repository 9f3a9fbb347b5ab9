package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"time"
)

const (
	crowdProcesses = 4
	// arrivalTimeout bounds the wait for the last follower.
	arrivalTimeout = time.Minute
)

// crowd is many followers of one kind, in several processes: replicas, long polls, subscribers or probers.
type crowd struct {
	size      int
	processes []crowdProcess
}

// crowdProcess is this program with -follow.
type crowdProcess struct {
	cmd     *exec.Cmd
	orders  *json.Encoder
	replies *json.Decoder
}

// startCrowd starts the processes, which have no followers before they are told to open them.
func (r *rig) startCrowd(size int) (*crowd, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}

	c := &crowd{size: size}
	for range min(crowdProcesses, size) {
		cmd := exec.Command(self, "-follow")
		cmd.Dir, cmd.Stderr, cmd.Env, cmd.SysProcAttr = r.dir, os.Stderr, []string{}, dieWithParent()
		in, err1 := cmd.StdinPipe()
		out, err2 := cmd.StdoutPipe()
		if err := errors.Join(err1, err2); err != nil {
			return nil, err
		}
		if err := cmd.Start(); err != nil {
			return nil, err
		}
		r.onExit(func() {
			_ = cmd.Process.Kill() // it may have ended
			_ = cmd.Wait()
		})
		c.processes = append(c.processes, crowdProcess{cmd, json.NewEncoder(in), json.NewDecoder(out)})
	}
	return c, nil
}

// openCrowd returns when all followers are connected and ready.
func (r *rig) openCrowd(ctx context.Context, size int, t target) (*crowd, error) {
	c, err := r.startCrowd(size)
	if err != nil {
		return nil, err
	}
	_, err = c.tell(ctx, order{Verb: openVerb, Target: t})
	return c, err
}

func (c *crowd) pids() (pids []int) {
	for _, p := range c.processes {
		pids = append(pids, p.cmd.Process.Pid)
	}
	return pids
}

// tell gives all processes an order, and merges their replies. A process that does not reply in time is killed.
func (c *crowd) tell(ctx context.Context, o order) (sum reply, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*patience)
	defer cancel()
	replies := make([]reply, len(c.processes))
	err = allAtOnce(len(c.processes), func(i int) error {
		p, own := c.processes[i], o
		defer context.AfterFunc(ctx, func() { _ = p.cmd.Process.Kill() })()
		own.Count = (c.size + i) / len(c.processes)
		if err := p.orders.Encode(own); err != nil {
			return err
		}
		if err := p.replies.Decode(&replies[i]); err != nil {
			return fmt.Errorf("a process has ended: %w", cmp.Or(ctx.Err(), err))
		}
		if replies[i].Error != "" {
			return errors.New(replies[i].Error)
		}
		return nil
	})
	if err != nil {
		return sum, fmt.Errorf("%s, of %d followers: %w", o.Verb, c.size, err)
	}

	sum.Arrivals = make([]time.Duration, len(replies[0].Arrivals))
	for _, r := range replies {
		sum.Dials, sum.Refused = sum.Dials+r.Dials, sum.Refused+r.Refused
		for i, at := range r.Arrivals {
			sum.Arrivals[i] = max(sum.Arrivals[i], at)
		}
	}
	return sum, nil
}

// expect makes the followers look out for the revocations of these ids, and for no others.
func (c *crowd) expect(ctx context.Context, ids ...string) error {
	_, err := c.tell(ctx, order{Verb: expectVerb, IDs: ids})
	return err
}

// latencies waits for the expected ids. It returns how long each has taken from its time in sent until the last
// follower had it, or never.
func (c *crowd) latencies(ctx context.Context, sent ...time.Time) ([]time.Duration, error) {
	r, err := c.tell(ctx, order{Verb: awaitVerb})
	if err != nil {
		return nil, err
	}

	now, clock := time.Now(), monotonicNow()
	for i, at := range r.Arrivals {
		if at != never {
			r.Arrivals[i] = now.Add(at - clock).Sub(sent[i])
		}
	}
	return r.Arrivals, nil
}
