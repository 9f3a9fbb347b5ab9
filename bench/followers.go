package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/revocation"
)

const (
	followersTable    = "followers"
	followersAlone    = "each follower alone, summed"
	followersTogether = "all followers at once"
	nodeProcessor     = "processor of the node"
)

// runFollowers starts the Go clients of a deployment at one node: a few one after another, and then all at once.
func runFollowers(ctx context.Context, r *Result, o options) error {
	followers, records, lone := 200, 500_000, 3
	if o.quick {
		followers, records = 20, 20_000
	}
	home, err := os.MkdirTemp("", "revokd-followers")
	if err != nil {
		return err
	}
	defer os.RemoveAll(home)
	c, err := filled(ctx, o.program, home, records) // after its restart the node has the records only in its table
	if err != nil {
		return err
	}
	defer c.stop()
	a := c.nodes[0]
	r.table(Table{
		ID: followersTable, Title: fmt.Sprintf("%d followers copy %s records from one node", followers, size(records)),
		Reference: followersAlone, Ratio: nodeProcessor,
		Note: fmt.Sprintf("The sum is made from %d followers that start one after another. While all start at once, the "+
			"node also takes a write a second. Each follower is a process of low priority on the machine of the node, "+
			"so the work of the followers decides when they are ready.", lone),
	})
	params := map[string]float64{"followers": float64(followers), "records": float64(records)}
	add := func(subject, metric, unit string, v float64) { r.add(followersTable, subject, metric, unit, v, params) }

	var used time.Duration
	for range lone {
		s, err := startFollowers(ctx, a, 1, records, func() {})
		if err != nil {
			return err
		}
		used += s.processor
	}
	add(followersAlone, nodeProcessor, "s", used.Seconds()*float64(followers)/float64(lone))

	progress("%d followers at once", followers)
	watching, stop := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	var w watched
	s, err := startFollowers(ctx, a, followers, records, func() {
		watcher.Go(func() { w = watchNode(watching, a, records) })
	})
	stop()
	watcher.Wait()
	if err := errors.Join(err, w.err); err != nil {
		return err
	}
	add(followersTogether, nodeProcessor, "s", s.processor.Seconds())
	add(followersTogether, "first ready", "s", s.ready[0].Seconds())
	add(followersTogether, "middle ready", "s", s.ready[followers/2].Seconds())
	add(followersTogether, "last ready", "s", s.ready[followers-1].Seconds())
	add(followersTogether, "memory of the node, added", "B", float64(w.added))
	add(followersTogether, "slowest write", "ms", in("ms", int64(w.slowest)))
	add(followersTogether, "Unknown after Ready", "", float64(s.unknown))
	return nil
}

// followersStart is what the start of some followers took.
type followersStart struct {
	processor time.Duration   // of the node, until the last one was ready
	ready     []time.Duration // sorted
	unknown   int             // followers whose first check was Unknown
}

// follower is a process with one client. In a single process hundreds of busy clients would wait for each other so long
// that their sessions end.
type follower struct {
	in  io.WriteCloser
	out *bufio.Reader
}

// startFollowers lets n followers open their clients at once, and ends them when all are ready. Each must hold all
// records. begin is called when their processes wait for the signal.
func startFollowers(ctx context.Context, a *agent, n, records int, begin func()) (s followersStart, err error) {
	self, err := os.Executable()
	if err != nil {
		return s, err
	}
	var ended sync.WaitGroup
	defer ended.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	list := make([]follower, n)
	for i := range list {
		// The low priority stands in for machines of their own: the node does not wait for a core.
		cmd := exec.CommandContext(ctx, "nice", "-n", "10", self, followArg, "127.0.0.1:"+a.port)
		cmd.Stderr, cmd.SysProcAttr = os.Stderr, dieWithParent(nil)
		in, inErr := cmd.StdinPipe()
		out, outErr := cmd.StdoutPipe()
		if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
			return s, err
		}
		ended.Go(func() { _ = cmd.Wait() }) // a follower that ends too early gives no answer
		list[i] = follower{in, bufio.NewReader(out)}
	}
	for _, f := range list {
		if _, err := f.out.ReadString('\n'); err != nil {
			return s, fmt.Errorf("start a follower: %w", err)
		}
	}
	begin()
	before, began := cpuTime(a.proc.Pid()), time.Now()
	for _, f := range list {
		if _, err := fmt.Fprintln(f.in); err != nil {
			return s, err
		}
	}
	for _, f := range list {
		var at int64
		var held int
		var active bool
		if _, err := fmt.Fscanln(f.out, &at, &held, &active); err != nil {
			return s, fmt.Errorf("wait for a follower: %w", err)
		}
		if held < records {
			return s, fmt.Errorf("a follower is ready with %d of %d records", held, records)
		}
		if s.ready = append(s.ready, time.Unix(0, at).Sub(began)); !active {
			s.unknown++
		}
	}
	s.processor = cpuTime(a.proc.Pid()) - before
	slices.Sort(s.ready)
	return s, nil
}

// followArg makes this program a follower.
const followArg = "-follow"

// follow is the process of a follower. It opens its client after a line of input. When the client is ready, it prints
// the time, the number of records, and whether a valid token is Active. It goes on until its input ends.
func follow(addr string) error {
	now := time.Now().Unix()
	text := fmt.Appendf(nil, `{"iss":%q,"jti":"valid","iat":%d,"exp":%d}`, issuer, now, now+900)
	valid, err := revocation.ParseClaims(text)
	if err != nil {
		return err
	}
	fmt.Println("waiting")
	if _, err := bufio.NewReader(os.Stdin).ReadString('\n'); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	c, err := client.Open(ctx, client.Config{Addrs: []string{addr}})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.Ready(ctx); err != nil {
		return err
	}
	active := c.Check(valid).Status == revocation.Active
	fmt.Println(time.Now().UnixNano(), c.Status().Records, active)
	_, err = io.Copy(io.Discard, os.Stdin)
	return err
}

// watched is how a node did while followers started.
type watched struct {
	added   int64 // the most resident bytes above those at the beginning
	slowest time.Duration
	err     error
}

// watchNode revokes ids from a number on, one a second, and looks at the node's memory, until ctx ends.
func watchNode(ctx context.Context, a *agent, from int) (w watched) {
	before := residentSet(a.proc.Pid())
	pace := time.NewTicker(time.Second)
	defer pace.Stop()
	for i := from; ctx.Err() == nil && w.err == nil; i++ {
		began := time.Now()
		_, w.err = a.api.Revoke(context.WithoutCancel(ctx), connect.NewRequest(revokeRequest(key(i))))
		w.slowest = max(w.slowest, time.Since(began))
		w.added = max(w.added, residentSet(a.proc.Pid())-before)
		select {
		case <-pace.C:
		case <-ctx.Done():
		}
	}
	return w
}
