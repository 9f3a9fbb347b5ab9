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
	"github.com/revokd/revokd/internal/testkit/history"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/test/internal/faultlab"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

// told is a revocation whose receipt has a text for Revokd-After.
type told struct {
	id           string // jti of the token
	began, ended time.Duration
	origin       uint64
	number       uint64 // in the origin; 0: the write has not been answered
	text         string
}

// probe is a check of a token that is being revoked, or has been. named are revocations whose texts went with it.
type probe struct {
	by           int // who asks
	token        *told
	named        []*told
	began, ended time.Duration
	verdict      revocation.Status
}

// step is what the model sees of an operation: the number of a revocation, or a question about one.
type step struct {
	origin  uint64
	number  uint64
	asks    bool
	after   uint64 // the highest number of the origin that the question names; 0: none
	verdict revocation.Status
}

// numbered is the model of what an origin promises. Its state is the number of the last revocation. Revocations take effect in the order of their numbers.
// Nothing is revoked before. A question that names a number gets no Active for a token that was revoked under this number or an earlier one.
var numbered = porcupine.Model{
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

// chain is a load of revocations and of questions that name them, on all nodes and clients of a network.
type chain struct {
	w     *faultlab.Network
	began time.Time

	mu        sync.Mutex
	written   []*told
	questions []probe
}

func (c *chain) now() time.Duration { return time.Since(c.began) }

// write revokes one token after the other on a node until ctx ends.
func (c *chain) write(ctx context.Context, m *harness.Member, name string) {
	for i := 0; ctx.Err() == nil; i++ {
		r := &told{id: fmt.Sprint(name, "-", m.Name, "-", i), began: c.now()}
		c.mu.Lock()
		c.written = append(c.written, r)
		c.mu.Unlock()
		receipt, err := c.w.Revoke(c.w.T.Context(), m, r.id, &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_LOCAL})
		if err != nil || len(receipt.GetPositions()) != 1 || receipt.GetAfter() == "" {
			c.w.T.Errorf("%s: %v %v", m.Name, receipt, err)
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

// pick returns a recent revocation, and up to two others that are over, to name with the question.
func (c *chain) pick() (token *told, named []*told, header []string) {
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

// ask asks until ctx ends.
func (c *chain) ask(ctx context.Context, by int, check func(id string, after []string) (revocation.Status, error)) {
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

// checkOn asks a node.
func (c *chain) checkOn(m *harness.Member) func(string, []string) (revocation.Status, error) {
	verdicts := map[revokdv1.Verdict]revocation.Status{revokdv1.Verdict_VERDICT_ACTIVE: revocation.Active, revokdv1.Verdict_VERDICT_REVOKED: revocation.Revoked}
	return func(id string, after []string) (revocation.Status, error) {
		req := connect.NewRequest(harness.CheckRequest(id))
		for _, text := range after {
			req.Header().Add("Revokd-After", text)
		}
		res, err := m.API.Check(c.w.T.Context(), req)
		if err != nil {
			return 0, err
		}
		return verdicts[res.Msg.GetVerdict()], nil
	}
}

// checkIn asks a client.
func (c *chain) checkIn(r *replica.Client) func(string, []string) (revocation.Status, error) {
	return func(id string, after []string) (revocation.Status, error) {
		claims, err := revocation.ParseClaims(harness.CheckRequest(id).GetPayload())
		if err != nil {
			return 0, err
		}
		return r.CheckContext(replica.WithAfter(c.w.T.Context(), after...), claims).Status, nil
	}
}

// operations is the history for the model. It leaves out answers that are right in every state, and lets a revocation begin no earlier than those with lower
// numbers. Both change nothing but the length of the search.
func (c *chain) operations() (all []porcupine.Operation) {
	add := func(client int, s step, began, ended time.Duration) {
		all = append(all, porcupine.Operation{ClientId: client, Input: s, Call: int64(began), Return: int64(ended)})
	}
	slices.SortFunc(c.written, func(a, b *told) int { return cmp.Or(cmp.Compare(a.origin, b.origin), cmp.Compare(a.number, b.number)) })
	var last *told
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

// behind counts the questions that show that somebody was behind: answered Active though the token was revoked before, and Unknown because of a text.
func (c *chain) behind() (active, unknown int) {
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

// cuts are the ways in which the network breaks. The last node and the client are on the weak side.
var cuts = []struct {
	name  string
	rules func(nodes []*netlab.Host, client *netlab.Host) map[*netlab.Host][]string
}{
	{"isolated", func(n []*netlab.Host, c *netlab.Host) map[*netlab.Host][]string {
		return faultlab.Apart([]*netlab.Host{n[2], c}, n[:2])
	}},
	{"deaf", func(n []*netlab.Host, c *netlab.Host) map[*netlab.Host][]string {
		return faultlab.Deaf([]*netlab.Host{n[2], c}, n[:2])
	}},
	{"all apart", func(n []*netlab.Host, c *netlab.Host) map[*netlab.Host][]string {
		rules := map[*netlab.Host][]string{}
		for _, h := range append(slices.Clone(n), c) {
			rules[h] = []string{"ip saddr 10.77.0.0/24"}
		}
		return rules
	}},
}

// chained runs rounds of the load, each with a broken network, and returns how many have a history that the model does not allow. It ends at the first if once is set.
func chained(t *testing.T, w *faultlab.Network, rounds int, once bool) (illegal int) {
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
		c := &chain{w: w, began: time.Now()}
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
		active, unknown := c.behind()
		stale, unsure, checks = stale+active, unsure+unknown, checks+len(c.questions)
		result := porcupine.CheckOperationsTimeout(numbered, c.operations(), time.Minute)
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
	t.Logf("%d checks, of which %d called a revoked token active and named nothing that forbids it, and %d were unknown because of what they named", checks, stale, unsure)
	if stale == 0 || unsure == 0 {
		t.Error("nobody was behind: the test shows nothing")
	}
	harness.SaveReport(t, history.Report{Nodes: len(w.Nodes), Rounds: rounds, Counts: history.Counts{Checks: int64(checks), Faults: map[string]int{"partition/other": rounds}}})
	return illegal
}

// explain logs some questions that got an Active that they had excluded.
func (c *chain) explain(cut string) {
	c.w.T.Helper()
	left := 3
	for _, q := range c.questions {
		for _, r := range q.named {
			if q.verdict == revocation.Active && r.origin == q.token.origin && r.number >= q.token.number && left > 0 {
				left--
				c.w.T.Logf("%s: %s (number %d) is active for %d, %s after its revocation, though the question named %s (number %d)",
					cut, q.token.id, q.token.number, q.by, (q.began - q.token.ended).Round(time.Millisecond), r.id, r.number)
			}
		}
	}
}

// TestPartitionedAfter: whoever names a revocation, with the text that its writer got, gets no Active from a view without it, however nodes and clients are cut off from each other.
func TestPartitionedAfter(t *testing.T) {
	w := newNetwork(t, 3)
	if n := chained(t, w, int(cutFor(t)/(2*time.Second)), false); n > 0 {
		t.Errorf("%d rounds have a history that the model does not allow", n)
	}
}

// TestPartitionedAfterFindsMutant: the same rounds find a node that does not look at the texts.
func TestPartitionedAfterFindsMutant(t *testing.T) {
	w := faultlab.NewNetworkOf(t, 3, harness.Mutant(t, "after-ignored", ""), false)
	if chained(t, w, len(cuts), true) == 0 {
		t.Error("no round found a node that does not look at the texts")
	}
}
