//go:build long

package partition_test

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/anishathalye/porcupine"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/history"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/faultlab"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

// trackedWrite is a revocation and the position that its receipt names.
type trackedWrite struct {
	id           string // jti of the token
	began, ended time.Duration
	origin       uint64
	number       uint64 // in the origin; 0: the write has not been answered
	text         string // the consistency token, for the header Revokd-After
}

// probe is a check of a token whose revocation has begun. It carries the consistency tokens of the writes in named.
type probe struct {
	by           int // who asks
	token        *trackedWrite
	named        []*trackedWrite
	began, ended time.Duration
	verdict      revocation.Status
}

// step is an operation of the model: a revocation, or a check of one if asks is set.
type step struct {
	origin  uint64
	number  uint64
	asks    bool
	after   uint64 // the highest number of the origin that the question names; 0: none
	verdict revocation.Status
}

// originModel models one origin. Its state is the number of the last revocation. Revocations take effect in the order
// of their numbers, and no token is revoked earlier. A check that names a number must not get Active for a token that
// was revoked under that number or a lower one.
var originModel = porcupine.Model{
	Partition: func(all []porcupine.Operation) (parts [][]porcupine.Operation) {
		by := map[uint64]int{}
		for _, o := range all {
			origin := o.Input.(step).origin
			i, ok := by[origin]
			if !ok {
				i = len(parts)
				by[origin], parts = i, append(parts, nil)
			}
			parts[i] = append(parts[i], o)
		}
		return parts
	},
	Init: func() any { return uint64(0) },
	Step: func(state, input, _ any) (bool, any) {
		last, s := state.(uint64), input.(step)
		switch {
		case !s.asks:
			return s.number > last, s.number
		case s.verdict == revocation.Revoked:
			return s.number <= last, last
		case s.verdict == revocation.Active:
			return s.number > s.after, last
		}
		return true, last // Unknown promises nothing
	},
	DescribeOperation: func(input, _ any) string { return fmt.Sprintf("%+v", input) },
}

// afterLoad revokes tokens and checks them with consistency tokens, and records the history.
type afterLoad struct {
	w     *faultlab.Network
	began time.Time

	mu        sync.Mutex
	written   []*trackedWrite
	questions []probe
}

func (c *afterLoad) now() time.Duration { return time.Since(c.began) }

// write revokes one token after the other on a node until ctx ends.
func (c *afterLoad) write(ctx context.Context, m *harness.Member, name string) {
	for i := 0; ctx.Err() == nil; i++ {
		r := &trackedWrite{id: fmt.Sprint(name, "-", m.Name, "-", i), began: c.now()}
		c.mu.Lock()
		c.written = append(c.written, r)
		c.mu.Unlock()
		receipt, err := c.w.Revoke(c.w.T.Context(), m, r.id, &revokdv1.WriteOptions{
			Ack: revokdv1.AckLevel_ACK_LEVEL_LOCAL,
		})
		if err != nil || len(receipt.GetPositions()) != 1 || receipt.GetAfter() == "" {
			c.w.T.Errorf("Revoke on %s = %v, %v, want one position and a consistency token", m.Name, receipt, err)
			return
		}

		c.mu.Lock()
		p := receipt.GetPositions()[0]
		r.ended, r.origin, r.number, r.text = c.now(), p.GetOrigin(), p.GetNumber(), receipt.GetAfter()
		c.mu.Unlock()
		time.Sleep(rand.N(10 * time.Millisecond)) // the rate of the load
	}
}

// recent is how many of the last revocations are asked about.
const recent = 60

// pick returns a recent revocation to check, and up to two acknowledged ones with their consistency tokens.
func (c *afterLoad) pick() (token *trackedWrite, named []*trackedWrite, header []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.written) == 0 {
		return nil, nil, nil
	}
	last := c.written[max(0, len(c.written)-recent):]
	token = last[rand.IntN(len(last))]
	for range rand.IntN(3) {
		if r := last[rand.IntN(len(last))]; r.number > 0 {
			named, header = append(named, r), append(header, r.text)
		}
	}
	return token, named, header
}

// ask makes checks and records them, until ctx ends.
func (c *afterLoad) ask(ctx context.Context, by int, check func(id string, after []string) (revocation.Status, error)) {
	for ; ctx.Err() == nil; time.Sleep(rand.N(10 * time.Millisecond)) { // the rate of the load
		q := probe{by: by}
		var header []string
		q.token, q.named, header = c.pick()
		if q.token == nil {
			continue
		}

		q.began = c.now()
		var err error
		if q.verdict, err = check(q.token.id, header); err != nil {
			c.w.T.Errorf("check: %v", err)
			return
		}
		q.ended = c.now()
		c.mu.Lock()
		c.questions = append(c.questions, q)
		c.mu.Unlock()
	}
}

// checkOn returns a function that checks a token at a node.
func (c *afterLoad) checkOn(m *harness.Member) func(string, []string) (revocation.Status, error) {
	return func(id string, after []string) (revocation.Status, error) {
		req := connect.NewRequest(harness.CheckRequest(id))
		for _, text := range after {
			req.Header().Add("Revokd-After", text)
		}
		res, err := m.API.Check(c.w.T.Context(), req)
		if err != nil {
			return 0, err
		}
		return faultlab.Verdicts[res.Msg.GetVerdict()], nil
	}
}

// checkIn returns a function that checks a token in a Go client.
func (c *afterLoad) checkIn(r *replica.Client) func(string, []string) (revocation.Status, error) {
	return func(id string, after []string) (revocation.Status, error) {
		claims, err := revocation.ParseClaims(harness.CheckRequest(id).GetPayload())
		if err != nil {
			return 0, err
		}
		return r.CheckContext(replica.WithAfter(c.w.T.Context(), after...), claims).Status, nil
	}
}

// operations is the history for the model. It leaves out answers that are right in every state, and lets a revocation
// begin no earlier than those with lower numbers. Both change nothing but the length of the search.
func (c *afterLoad) operations() (all []porcupine.Operation) {
	add := func(client int, s step, began, ended time.Duration) {
		all = append(all, porcupine.Operation{ClientId: client, Input: s, Call: int64(began), Return: int64(ended)})
	}

	slices.SortFunc(c.written, func(a, b *trackedWrite) int {
		return cmp.Or(cmp.Compare(a.origin, b.origin), cmp.Compare(a.number, b.number))
	})
	var last *trackedWrite
	var began time.Duration
	for i, r := range c.written {
		if last == nil || last.origin != r.origin {
			began = 0
		}
		last, began = r, max(r.began, began+1)
		if began > r.ended { // the numbers contradict the time, and the model is to see it
			began = r.began
		}
		add(1000+i, step{origin: r.origin, number: r.number}, began, r.ended)
	}

	for _, q := range c.questions {
		s := step{origin: q.token.origin, number: q.token.number, asks: true, verdict: q.verdict}
		for _, r := range q.named {
			if r.origin == s.origin {
				s.after = max(s.after, r.number)
			}
		}
		if q.verdict == revocation.Revoked || q.verdict == revocation.Active && s.number <= s.after {
			add(q.by, s, q.began, q.ended)
		}
	}
	return all
}

// countLagging counts the checks that met a lagging view: those that got Active after the revocation, and those that
// carried a consistency token and got Unknown.
func (c *afterLoad) countLagging() (active, unknown int) {
	for _, q := range c.questions {
		switch over := q.token.number > 0 && q.token.ended < q.began; {
		case q.verdict == revocation.Active && over:
			active++
		case q.verdict == revocation.Unknown && len(q.named) > 0:
			unknown++
		}
	}
	return active, unknown
}

// cuts are the partitions of the rounds. The last node and the client are in the minority.
var cuts = []struct {
	name  string
	rules func(nodes []*netlab.Host, client *netlab.Host) map[*netlab.Host][]string
}{
	{"isolated", func(n []*netlab.Host, c *netlab.Host) map[*netlab.Host][]string {
		return faultlab.Partition([]*netlab.Host{n[2], c}, n[:2])
	}},
	{"deaf", func(n []*netlab.Host, c *netlab.Host) map[*netlab.Host][]string {
		return faultlab.OneWayPartition([]*netlab.Host{n[2], c}, n[:2])
	}},
	{"all apart", func(n []*netlab.Host, c *netlab.Host) map[*netlab.Host][]string {
		rules := map[*netlab.Host][]string{}
		for _, h := range append(slices.Clone(n), c) {
			rules[h] = []string{"ip saddr 10.77.0.0/24"}
		}
		return rules
	}},
}

// runAfterRounds runs rounds of the load, each with a partition, and returns how many histories the model rejects. With
// once set, it stops at the first.
func runAfterRounds(t *testing.T, w *faultlab.Network, rounds int, once bool) (illegal int) {
	t.Helper()
	w.Run("ca", "issue", "client", "sub", "--role", "subscriber", "--ca", w.Path("ca"), "--out", w.Path("tls"))
	w.Form()
	away := w.Lab.Add()
	client := harness.OpenReplica(t, w.Config(away, "away", replica.Full))
	var nodes []*netlab.Host
	for _, m := range w.Nodes {
		nodes = append(nodes, w.Hosts[m])
	}

	stale, unsure, checks := 0, 0, 0
	for round := range rounds {
		c := &afterLoad{w: w, began: time.Now()}
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		for i, m := range w.Nodes {
			for writer := range 2 {
				running.Go(func() { c.write(ctx, m, fmt.Sprint("r", round, "-", writer)) })
			}
			for asker := range 4 {
				running.Go(func() { c.ask(ctx, 10*i+asker, c.checkOn(m)) })
			}
		}
		for asker := range 4 {
			running.Go(func() { c.ask(ctx, 100+asker, c.checkIn(client)) })
		}

		time.Sleep(300 * time.Millisecond) // load before the fault
		cut := cuts[round%len(cuts)]
		rules := cut.rules(nodes, away)
		for h, r := range rules {
			h.Drop(r...)
		}
		time.Sleep(faultlab.Staleness / 2) // for which the network is broken; those who are cut off still answer
		for h := range rules {
			h.Heal()
		}
		time.Sleep(300 * time.Millisecond) // load while the nodes meet again
		stop()
		running.Wait()
		if t.Failed() {
			return illegal
		}

		active, unknown := c.countLagging()
		stale += active
		unsure += unknown
		checks += len(c.questions)
		result := porcupine.CheckOperationsTimeout(originModel, c.operations(), time.Minute)
		if result == porcupine.Unknown {
			t.Errorf("round %d: the history cannot be judged in a minute", round)
		}
		if result == porcupine.Illegal {
			illegal++
			c.explain(cut.name)
			if once {
				return illegal
			}
		}
		w.Until("all have found each other", w.Connected)
	}

	t.Logf("%d checks, of which %d called a revoked token active and named nothing that forbids it, "+
		"and %d were unknown because of what they named", checks, stale, unsure)
	if stale == 0 || unsure == 0 {
		t.Errorf("%d stale and %d unknown verdicts, want some of each, or the test shows nothing", stale, unsure)
	}
	harness.SaveReport(t, history.Report{
		Nodes: len(w.Nodes), Rounds: rounds,
		Counts: history.Counts{Checks: int64(checks), Faults: map[string]int{"partition/other": rounds}},
	})
	return illegal
}

// explain logs up to three checks that got Active although their consistency tokens forbid it.
func (c *afterLoad) explain(cut string) {
	c.w.T.Helper()
	left := 3
	for _, q := range c.questions {
		for _, r := range q.named {
			if q.verdict == revocation.Active && r.origin == q.token.origin && r.number >= q.token.number && left > 0 {
				left--
				c.w.T.Logf("%s: %s (number %d) is active for %d, %s after its revocation, "+
					"though the question named %s (number %d)",
					cut, q.token.id, q.token.number, q.by, (q.began - q.token.ended).Round(time.Millisecond), r.id, r.number)
			}
		}
	}
}

// TestPartitionedAfter: a check with the consistency token of a revocation never gets Active from a view that lacks the
// revocation, however nodes and clients are partitioned.
func TestPartitionedAfter(t *testing.T) {
	w := newNetwork(t, 3)
	if n := runAfterRounds(t, w, int(partitionDuration(t)/(2*time.Second)), false); n > 0 {
		t.Errorf("the model rejects the history of %d rounds, want 0", n)
	}
}

// TestPartitionedAfterFindsMutant: the rounds of TestPartitionedAfter catch a node that ignores consistency tokens.
func TestPartitionedAfterFindsMutant(t *testing.T) {
	w := faultlab.NewNetworkOf(t, 3, harness.Mutant(t, "after-ignored", ""), false)
	if runAfterRounds(t, w, len(cuts), true) == 0 {
		t.Error("the model accepts all rounds of nodes that ignore Revokd-After, want one rejected")
	}
}
