package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

func contains(s, part string) bool { return strings.Contains(s, part) }

// The rows of the tables of clusters.
const (
	revokdSpread = "revokd, local"
	revokdQuorum = "revokd, quorum (default)"
	redisSpread  = "Redis replication, keyspace events, appendfsync always"
	natsSpread   = "NATS KV watch, in memory of the system"
	idleNode     = "revokd, a node with a client"
)

// spreaders starts all systems with n nodes each. Unless there is an error, revokd is the first.
func spreaders(ctx context.Context, r *Result, program, dir string, n int, creds []*syscall.Credential) (list []*spreader, err error) {
	sub := func(i int, name string) string {
		d := filepath.Join(dir, name)
		err = errors.Join(err, os.MkdirAll(d, 0o755), chownTo(d, at(creds, i)))
		return d
	}
	// They start at the same time: most of it is waiting for each other's elections.
	type way struct {
		name, peer, dir string
		start           func(dir string) (*spreader, error)
		spreader        *spreader
		err             error
	}
	var nodes *cluster
	ways := []way{
		{name: "revokd", dir: "revokd", start: func(dir string) (s *spreader, err error) {
			s, nodes, err = spreadRevokd(ctx, program, dir, n, creds)
			return s, err
		}},
		{name: redisSpread, peer: "Redis", dir: "redis", start: func(dir string) (*spreader, error) {
			return spreadRedis(ctx, dir, redisSpread, n, creds, "--appendonly", "yes", "--appendfsync", "always")
		}},
		{name: "NATS", peer: "NATS", dir: "nats", start: func(dir string) (*spreader, error) {
			return spreadNATS(ctx, dir, n, creds)
		}},
	}
	var starting sync.WaitGroup
	for i := range ways {
		w, dir := &ways[i], sub(0, ways[i].dir)
		starting.Go(func() { w.spreader, w.err = w.start(dir) })
	}
	starting.Wait()
	for _, w := range ways {
		switch {
		case w.err == nil && w.peer == "":
			quorum := *w.spreader // the same cluster
			quorum.name, quorum.write, quorum.stop = revokdQuorum, revoker(nodes.nodes, quorumAck()), func() {}
			list = append(list, w.spreader, &quorum)
		case w.err == nil:
			list = append(list, w.spreader)
		case w.peer == "":
			err = errors.Join(err, w.err)
		case errors.Is(w.err, errMissing):
			r.absent(w.peer, w.err)
		default:
			r.fail(w.name, w.err)
		}
	}
	return list, err
}

func chownTo(path string, as *syscall.Credential) error {
	if as == nil {
		return nil
	}
	return os.Chmod(path, 0o777) // nodes of several users make files here
}

// spreadLoad is how a table's revocations are written.
type spreadLoad struct {
	nodes int
	rate  float64
	batch int           // revocations in a call
	span  time.Duration // of a round
}

// spreadSpan is long enough for a p99 at 1 000 calls a second.
const spreadSpan = 1250 * time.Millisecond

// frontLoad is the load of the report's first page.
var frontLoad = spreadLoad{5, 1000, 1, spreadSpan}

func runEverywhere(ctx context.Context, r *Result, o options) error {
	const slow = 3 * time.Second
	rounds, rest := 3, 3*time.Second
	clusters := [][]spreadLoad{
		{{3, 1000, 1, spreadSpan}, {3, 10_000, 10, spreadSpan}},
		{{5, 20, 1, slow}, frontLoad, {5, 10_000, 10, spreadSpan}},
		{{9, 20, 1, slow}, {9, 1000, 1, spreadSpan}},
	}
	idleWith := 5 // nodes
	switch {
	case o.quick:
		rounds, rest, idleWith = 1, 200*time.Millisecond, 3
		clusters = [][]spreadLoad{{{3, 50, 1, 200 * time.Millisecond}, {3, 1000, 1, 300 * time.Millisecond}}}
	case o.front:
		clusters, idleWith = [][]spreadLoad{{frontLoad}}, 0
	}
	r.note("revokd: only the node that takes a revocation syncs before subscribers see it. The other nodes pass it on " +
		"first, and sync within 10 ms. The answer waits for that one sync at local, and for the syncs of a majority at " +
		"quorum. The nodes take turns to write.")
	r.note("Redis takes all writes on its primary, and answers after the primary's sync. NATS answers when a majority " +
		"has a write, and syncs every two minutes. Its bucket has as many replicas as nodes, at most 5.")
	r.note("All nodes, subscribers and writers share all cores. All systems run at once, and one is written to at a time.")
	for _, loads := range clusters {
		n := loads[0].nodes
		err := withSpreaders(ctx, r, o.program, n, nil, func(list []*spreader) error {
			if n == idleWith {
				measureIdle(r, list[0], rounds, rest)
			}
			for _, l := range loads {
				t := Table{
					ID:    fmt.Sprintf("everywhere/%d/%g", n, l.rate),
					Title: fmt.Sprintf("%d nodes, %s revocations/s in calls of %d", n, size(int(l.rate)), l.batch),
				}
				params := map[string]float64{"nodes": float64(n), "rate": l.rate}
				if err := measureSpread(ctx, r, t, list, l, rounds, params); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// withSpreaders calls measure while all systems run with n nodes each.
func withSpreaders(
	ctx context.Context, r *Result, program string, n int, creds []*syscall.Credential, measure func([]*spreader) error,
) error {
	dir, err := os.MkdirTemp("", "revokd-bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := os.Chmod(dir, 0o755); err != nil { // nodes may run as other users
		return err
	}
	list, err := spreaders(ctx, r, program, dir, n, creds)
	for _, s := range list {
		defer s.stop()
	}
	if err != nil {
		return err
	}
	progress("%d nodes run", n)
	return measure(list)
}

// measureIdle measures nodes to which nobody writes.
func measureIdle(r *Result, s *spreader, rounds int, span time.Duration) {
	const id = "idle"
	r.table(Table{ID: id, Title: fmt.Sprintf("One of %d idle nodes, each with a client", s.nodes)})
	for range rounds {
		used, began := processorTime(s.pids()), time.Now()
		time.Sleep(span) // the time that is measured
		each := (processorTime(s.pids()) - used) / time.Duration(s.nodes)
		r.add(id, idleNode, "CPU a second", "ms", in("ms", int64(each))/time.Since(began).Seconds(), nil)
	}
}

// measureSpread fills a table. The systems take turns in each round, after a short round that warms them up.
func measureSpread(
	ctx context.Context, r *Result, t Table, list []*spreader, l spreadLoad, rounds int, params map[string]float64,
) error {
	t.Reference, t.Ratio = revokdQuorum, "p50"
	t.Note += "p50, p99: from when a revocation was due until the subscriber of the last node has it. A p99 is given " +
		"only for rounds of at least 1 000 calls. ack: until the answer. CPU for each: of all nodes, for one revocation."
	r.table(t)
	for round := range rounds + 1 {
		for _, s := range list {
			span := l.span
			if round == 0 {
				span /= 4
			}
			m, err := s.spread(ctx, l.rate, span, l.batch)
			switch {
			case ctx.Err() != nil:
				return ctx.Err()
			case err != nil:
				r.fail(s.name+", "+t.ID, err)
			case round > 0:
				addSpread(r, t.ID, s.name, m, params)
				if round == rounds && t.ID == "everywhere/5/1000" {
					r.curve(t.ID, s.name, "ms", m.fromDue)
				}
			}
		}
	}
	progress("%s: done", t.ID)
	return nil
}

// supported returns the quantiles for which there are enough calls. At least ten calls lie above a p99.
func supported(calls *hdrhistogram.Histogram) []float64 {
	if calls.TotalCount() < 1000 {
		return []float64{50}
	}
	return []float64{50, 99}
}

func addSpread(r *Result, id, name string, m spreadResult, params map[string]float64) {
	if m.fromDue.TotalCount() > 0 { // something was seen by all
		for _, q := range supported(m.ack) {
			r.add(id, name, fmt.Sprintf("p%g", q), "ms", in("ms", m.fromDue.ValueAtQuantile(q)), params)
		}
	}
	r.add(id, name, "ack p50", "ms", in("ms", m.ack.ValueAtQuantile(50)), params)
	r.add(id, name, "CPU for each", "ms", in("ms", int64(m.cpu)), params)
	r.add(id, name, "reached", "/s", m.reached, params)
	r.add(id, name, "never seen", "", float64(m.unseen), params)
}

// firstUser is the first of the users that nodes run as where the packet filter must tell them apart.
const firstUser = 61_000

// runLossy is the same with five nodes, and a node all of whose connections with other nodes lose packets. It runs in a network namespace of its own:
// what it does to packets concerns nobody else.
func runLossy(ctx context.Context, r *Result, o options) error {
	l, losses, rounds := spreadLoad{5, 1000, 1, time.Second}, []int{5, 20}, 3
	if o.quick {
		l, losses, rounds = spreadLoad{3, 1000, 1, 400 * time.Millisecond}, []int{5}, 1
	}
	if os.Geteuid() != 0 {
		r.absent("a lossy link", errors.New("network namespaces and packet filters need root"))
		return nil
	}
	for _, tool := range []string{"ip", "nft"} {
		if _, err := exec.LookPath(tool); err != nil {
			r.absent("a lossy link", fmt.Errorf("%s: %w", tool, errMissing))
			return nil
		}
	}
	if links := firstLine("ip", "-br", "link"); !strings.HasPrefix(links, "lo ") {
		return fmt.Errorf("this is not a namespace of its own: %s", links)
	}
	if out, err := exec.Command("ip", "link", "set", "lo", "up").CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	var creds []*syscall.Credential
	for i := range l.nodes {
		creds = append(creds, &syscall.Credential{Uid: uint32(firstUser + i), Gid: firstUser})
	}
	return withSpreaders(ctx, r, o.program, l.nodes, creds, func(list []*spreader) error {
		for _, loss := range losses {
			if err := lose(loss, firstUser+l.nodes-1); err != nil {
				r.absent("a lossy link", err)
				return nil
			}
			t := Table{
				ID: fmt.Sprintf("lossy/%d", loss),
				Title: fmt.Sprintf("%d nodes, %g revocations/s, %d %% of the packets lost between one node and each other",
					l.nodes, l.rate, loss),
				Note: "The packet filter drops them in both directions. Connections of subscribers and writers lose nothing. ",
			}
			if err := measureSpread(ctx, r, t, list, l, rounds, map[string]float64{"loss": float64(loss)}); err != nil {
				return err
			}
		}
		return nil
	})
}

// lose makes connections between the node of a user and nodes of others lose packets in both directions. The two ends of a connection are told apart by who
// sends: a packet of the user to another node's user cannot be seen as such, so connections are marked when either end's user is the one, unless root sends
// on them, and a marked connection loses what goes either way.
func lose(percent, uid int) error {
	others := fmt.Sprintf("%d-%d", firstUser, uid-1)
	rules := fmt.Sprintf(`
table inet bench
delete table inet bench
table inet bench {
 chain out {
  type filter hook output priority 0;
  oifname != "lo" accept
  meta skuid 0 ct mark set ct mark or 4
  meta skuid %d ct mark set ct mark or 1
  meta skuid %s ct mark set ct mark or 2
  ct mark 3 numgen random mod 100 < %d drop
 }
}
`, uid, others, percent)
	cmd := exec.Command("nft", "-f", "-")
	cmd.Stdin = strings.NewReader(rules)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("nft: %w: %s", err, lastLines(string(out)))
	}
	return nil
}
