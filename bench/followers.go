package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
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
		followers, records = wholeEvery, 20_000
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
			"node also takes a write a second. One follower of %d is a whole Go client. The others get the same "+
			"messages on connections of their own, but only count the records.", lone, wholeEvery),
	})
	params := map[string]float64{"followers": float64(followers), "records": float64(records)}
	add := func(subject, metric, unit string, v float64) { r.add(followersTable, subject, metric, unit, v, params) }

	var used time.Duration
	for range lone {
		s, err := startFollowers(ctx, a, 1, records)
		if err != nil {
			return err
		}
		used += s.processor
	}
	add(followersAlone, nodeProcessor, "s", used.Seconds()*float64(followers)/float64(lone))

	progress("%d followers at once", followers)
	watching, stop := context.WithCancel(ctx)
	var writing sync.WaitGroup
	var w watched
	writing.Go(func() { w = watchNode(watching, a, records) })
	s, err := startFollowers(ctx, a, followers, records)
	stop()
	writing.Wait()
	if err := errors.Join(err, w.err); err != nil {
		return err
	}
	add(followersTogether, nodeProcessor, "s", s.processor.Seconds())
	add(followersTogether, "first ready", "s", s.ready[0].Seconds())
	add(followersTogether, "middle ready", "s", s.ready[followers/2].Seconds())
	add(followersTogether, "last ready", "s", s.ready[followers-1].Seconds())
	add(followersTogether, "memory of the node, added", "B", float64(w.added))
	add(followersTogether, "Unknown after Ready", "", float64(s.unknown))
	return nil
}

// followersStart is what the start of some followers took.
type followersStart struct {
	processor time.Duration   // of the node, until the last one was ready
	ready     []time.Duration // sorted
	unknown   int             // followers whose first check was Unknown
}

// wholeEvery says how many of the followers are whole Go clients: one of so many. The others only count what they get.
// Hundreds of tables would fill the cores, which in a deployment are those of other machines.
const wholeEvery = 40

// startFollowers lets n followers begin at once, and ends them when all are ready. Each must get all records.
func startFollowers(ctx context.Context, a *agent, n, records int) (s followersStart, err error) {
	k, err := a.key(ctx)
	if err != nil {
		return s, err
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var mu sync.Mutex
	var running sync.WaitGroup
	before, began := processorTime([]int{a.proc.Pid()}), time.Now()
	for i := range n {
		running.Go(func() {
			active, failed := true, error(nil)
			if i%wholeEvery == wholeEvery-1 {
				active, failed = openClient(ctx, a, records)
			} else {
				failed = countRecords(ctx, a, uint64(k.ID()), records)
			}
			mu.Lock()
			defer mu.Unlock()
			s.ready, err = append(s.ready, time.Since(began)), cmp.Or(err, failed)
			if !active {
				s.unknown++
			}
		})
	}
	running.Wait()
	s.processor = processorTime([]int{a.proc.Pid()}) - before
	return s, err
}

// countRecords follows a node on a connection of its own until so many records have come.
func countRecords(ctx context.Context, a *agent, keyID uint64, records int) error {
	ctx, done := context.WithCancel(ctx)
	defer done()
	own, connection := *a, h2c()
	defer connection.CloseIdleConnections()
	own.repl = revokdv1connect.NewReplicationServiceClient(connection, a.proc.URL, connect.WithGRPC())
	w := &watcher{seen: newSightings()}
	err := w.follow(ctx, &own, keyID, func() {
		if w.merged >= records {
			done()
		}
	})
	if w.merged < records {
		return fmt.Errorf("a follower has %d of %d records: %w", w.merged, records, err)
	}
	return nil
}

// openClient waits until a Go client is ready, and reports whether a valid token is then Active.
func openClient(ctx context.Context, a *agent, records int) (active bool, err error) {
	now := time.Now().Unix()
	valid, err := revocation.ParseClaims(fmt.Appendf(nil, `{"iss":%q,"jti":"a","iat":%d,"exp":%d}`, issuer, now, now+900))
	if err != nil {
		return false, err
	}
	c, err := client.Open(ctx, client.Config{Addrs: []string{"127.0.0.1:" + a.port}})
	if err != nil {
		return false, err
	}
	defer c.Close()
	if err := c.Ready(ctx); err != nil {
		return false, err
	}
	active = c.Check(valid).Status == revocation.Active
	if held := c.Status().Records; held < records {
		return false, fmt.Errorf("a client is ready with %d of %d records", held, records)
	}
	return active, nil
}

// watched is how a node did while followers started.
type watched struct {
	added int64 // the most resident bytes above those at the beginning
	err   error
}

// watchNode revokes ids from a number on, one a second, and looks at the node's memory, until ctx ends. The
// writes are not timed, because they wait behind the followers in this process.
func watchNode(ctx context.Context, a *agent, from int) (w watched) {
	before := residentSet(a.proc.Pid())
	pace := time.NewTicker(time.Second)
	defer pace.Stop()
	for i := from; ctx.Err() == nil && w.err == nil; i++ {
		_, w.err = a.api.Revoke(context.WithoutCancel(ctx), connect.NewRequest(revokeRequest(key(i))))
		w.added = max(w.added, residentSet(a.proc.Pid())-before)
		select {
		case <-pace.C:
		case <-ctx.Done():
		}
	}
	return w
}
