//go:build long

package partition_test

import (
	"context"
	"fmt"
	"maps"
	mathrand "math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/testkit/history"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/faultlab"
	"github.com/revokd/revokd/test/internal/harness"
)

// newNetwork makes the hosts, certificates and secrets of n nodes that are all to be voters.
func newNetwork(t *testing.T, n int, args ...string) *faultlab.Network {
	t.Helper()
	return faultlab.NewNetworkOf(t, n, harness.Program(t, ""), false, args...)
}

// attempt is one write and its result.
type attempt struct {
	node         *harness.Member
	key          string // of the record: the claim and its value
	quorum       bool
	covered      bool // an existing record already had its effect
	began, ended time.Time
	receipt      *revokdv1.Receipt
	err          error
}

// stored reports whether the record is in the cluster: with a receipt it is on one disk at least.
func (a *attempt) stored() bool { return a.receipt != nil }

// observation is one check of a token that nobody has revoked.
type observation struct {
	node    *harness.Member
	began   time.Time
	verdict revokdv1.Verdict
}

// workload writes and checks on all nodes, and records the results and any violation of a guarantee.
type workload struct {
	w       *faultlab.Network
	name    string
	timeout time.Duration // of writes that a majority has to acknowledge
	stop    context.CancelFunc
	running sync.WaitGroup

	mu           sync.Mutex
	attempts     []attempt
	observations []observation
	acked        []attempt // the successful quorum writes of tokens that no other writer revokes
	checks       int
	violations   []string // reported by end
}

const (
	localPause  = 10 * time.Millisecond // between writes of one writer
	quorumPause = 20 * time.Millisecond
	checkPause  = 4 * time.Millisecond
	pool        = 40 // the number of ids that all writers share
)

func startWorkload(w *faultlab.Network, name string, timeout time.Duration) *workload {
	s := &workload{w: w, name: name, timeout: timeout}
	ctx, cancel := context.WithCancel(w.T.Context())
	s.stop = cancel
	for _, m := range w.Nodes {
		s.running.Go(func() { s.write(ctx, m, false, 0) })
		for i := range 3 {
			s.running.Go(func() { s.write(ctx, m, true, i) })
		}
		s.running.Go(func() { s.check(ctx, m) })
	}
	return s
}

// write writes until ctx ends. Requests that have begun are finished, so that it is known what became of them.
func (s *workload) write(ctx context.Context, m *harness.Member, quorum bool, writer int) {
	options := &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_LOCAL}
	pause := localPause
	if quorum {
		options = &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_QUORUM, AckTimeout: durationpb.New(s.timeout)}
		pause = quorumPause
	}

	for i := 0; ctx.Err() == nil; i++ {
		claim, value := "jti", fmt.Sprintf("%s-%s-%t-%d-%d", s.name, m.Name, quorum, writer, i)
		req := &revokdv1.RevokeRequest{Options: options, ExpiresAt: harness.InAnHour()}
		switch i % 8 {
		case 0: // a token that other writers revoke too, with another expiry
			value = fmt.Sprint("shared-", mathrand.N(pool))
			req.ExpiresAt = timestamppb.New(time.Now().Add(time.Hour + mathrand.N(time.Hour)))
		case 1: // a user whom other writers log out too, with another cutoff
			claim, value, req.ExpiresAt = "sub", fmt.Sprint("shared-", mathrand.N(pool)), nil
		}
		req.Target = &revokdv1.RevokeRequest_Match{
			Match: &revokdv1.Match{Claims: map[string]string{"iss": harness.Issuer, claim: value}},
		}

		a := attempt{node: m, key: claim + ":" + value, quorum: quorum, began: time.Now()}
		res, err := m.API.Revoke(s.w.T.Context(), connect.NewRequest(req))
		a.ended, a.err = time.Now(), err
		if err == nil {
			a.receipt, a.covered = res.Msg.GetReceipt(), res.Msg.GetOutcome() == revokdv1.Outcome_OUTCOME_COVERED
		} else {
			a.receipt = harness.ReceiptOf(err)
		}

		s.mu.Lock()
		s.attempts = append(s.attempts, a)
		if err == nil && quorum && i%8 > 1 {
			s.acked = append(s.acked, a)
		}
		if a.receipt == nil {
			s.violations = append(s.violations, fmt.Sprintf("%s: a write got no receipt: %v", m.Name, err))
		}
		s.mu.Unlock()
		time.Sleep(pause) // the rate of the load
	}
}

// check checks until ctx ends: a token that nobody has revoked, then one that a majority has acknowledged.
func (s *workload) check(ctx context.Context, m *harness.Member) {
	seen := map[string]bool{} // revoked

	for ; ctx.Err() == nil; time.Sleep(checkPause) { // the rate of the load
		began := time.Now()
		v, err := s.w.Check(m, "nobody-revokes-this")
		if err != nil {
			s.fault("%s: check: %v", m.Name, err)
			continue
		}
		if v.GetVerdict() == revokdv1.Verdict_VERDICT_REVOKED {
			s.fault("%s: a token is revoked that nobody has revoked", m.Name)
		}
		s.mu.Lock()
		s.checks++
		s.observations = append(s.observations, observation{m, began, v.GetVerdict()})
		var a attempt
		if len(s.acked) > 0 {
			a = s.acked[len(s.acked)-1-mathrand.N(min(len(s.acked), 500))]
		}
		s.mu.Unlock()
		if a.node == nil {
			continue
		}

		began = time.Now()
		_, id, _ := strings.Cut(a.key, ":")
		v, err = s.w.Check(m, id)
		switch {
		case err != nil:
			s.fault("%s: check: %v", m.Name, err)
		case v.GetVerdict() == revokdv1.Verdict_VERDICT_REVOKED:
			seen[id] = true
		case v.GetVerdict() == revokdv1.Verdict_VERDICT_ACTIVE && began.Sub(a.ended) > faultlab.Staleness:
			s.fault("%s: %s is active %s after a majority has acknowledged it, on %s", m.Name, id, began.Sub(a.ended),
				a.node.Name)
		case seen[id]:
			s.fault("%s: %s was revoked and is not any more: %s", m.Name, id, v)
		}
		s.mu.Lock()
		s.checks++
		s.mu.Unlock()
	}
}

func (s *workload) fault(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.violations = append(s.violations, fmt.Sprintf(format, args...))
}

// end ends the writers and reports what was wrong.
func (s *workload) end() {
	s.w.T.Helper()
	s.stop()
	s.running.Wait()
	for i, f := range s.violations {
		if i == 10 {
			s.w.T.Errorf("and %d more", len(s.violations)-i)
			break
		}
		s.w.T.Errorf("under load: %s", f)
	}
}

// recordsFor returns how many records the revocations of these keys take.
func recordsFor(keys map[string]bool) int {
	want, marker := len(keys), 0
	for key := range keys {
		if strings.HasPrefix(key, "sub:") { // a cutoff has a part, and all cutoffs share a marker
			want, marker = want+1, 1
		}
	}
	return want + marker
}

// allHaveRecords returns nil if every node has want records.
func allHaveRecords(w *faultlab.Network, want int) error {
	for _, m := range w.Nodes {
		st, err := m.API.Status(w.T.Context(), connect.NewRequest(&revokdv1.StatusRequest{}))
		if err != nil {
			return fmt.Errorf("%s: %w", m.Name, err)
		}
		if got := st.Msg.GetRecords(); got != int64(want) {
			return fmt.Errorf("%s has %d records, want %d; %v", m.Name, got, want, st.Msg.GetReplication())
		}
	}
	return nil
}

// allReject returns nil when every node answers Revoked for every record.
func allReject(w *faultlab.Network, keys map[string]bool) error {
	now := time.Now()
	for chunk := range slices.Chunk(slices.Sorted(maps.Keys(keys)), 100) {
		req := &revokdv1.CheckBatchRequest{}
		for _, key := range chunk {
			claim, value, _ := strings.Cut(key, ":")
			payload := fmt.Appendf(nil, `{"iss":%q,%q:%q,"iat":%d,"exp":%d}`,
				harness.Issuer, claim, value, now.Add(-time.Hour).Unix(), now.Add(time.Hour).Unix())
			req.Items = append(req.Items, &revokdv1.CheckRequest{
				Subject: &revokdv1.CheckRequest_Payload{Payload: payload},
			})
		}
		for _, m := range w.Nodes {
			res, err := m.API.CheckBatch(w.T.Context(), connect.NewRequest(req))
			if err != nil {
				return fmt.Errorf("%s: %w", m.Name, err)
			}
			for i, r := range res.Msg.GetResults() {
				if r.GetResponse().GetVerdict() != revokdv1.Verdict_VERDICT_REVOKED {
					return fmt.Errorf("%s on %s: %s", chunk[i], m.Name, r)
				}
			}
		}
	}
	return nil
}

// partitionDuration is how long each fault lasts.
func partitionDuration(t *testing.T) time.Duration {
	t.Helper()
	text := os.Getenv("REVOKD_PARTITION_SECONDS")
	if text == "" {
		return 6 * time.Second // longer than a node without a majority goes on to answer
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 6 {
		t.Fatalf("REVOKD_PARTITION_SECONDS: %q, want a number of seconds from 6", text)
	}
	return time.Duration(n) * time.Second
}

// During each kind of partition, a minority answers Unknown and the majority keeps working. After it, all nodes have
// the same records and enforce every acknowledged revocation.
func TestPartitions(t *testing.T) {
	lasts := partitionDuration(t)
	w := newNetwork(t, 5)
	w.Form()
	from := func(nodes ...int) string {
		var addrs []string
		for _, n := range nodes {
			addrs = append(addrs, w.Hosts[w.Nodes[n-1]].Addr.String())
		}
		return "ip saddr { " + strings.Join(addrs, ", ") + " }"
	}

	keys := map[string]bool{}
	for _, fault := range []struct {
		name     string
		minority []int
		drops    map[int]string // what each node drops
	}{
		{
			"halves",
			[]int{1, 2},
			map[int]string{1: from(3, 4, 5), 2: from(3, 4, 5), 3: from(1, 2), 4: from(1, 2), 5: from(1, 2)},
		},
		{"isolated", []int{3}, map[int]string{1: from(3), 2: from(3), 3: from(1, 2, 4, 5), 4: from(3), 5: from(3)}},
		{"oneway", []int{5}, map[int]string{5: from(1, 2, 3, 4)}}, // the others hear it
		// Nobody hears gossip any more, and everybody is declared dead; the sessions stay.
		{"gossip", nil, map[int]string{1: gossip, 2: gossip, 3: gossip, 4: gossip, 5: gossip}},
		// All members are alive, but one has no sessions.
		{
			"sessions",
			[]int{2},
			map[int]string{
				1: from(2) + sessions, 2: from(1, 3, 4, 5) + sessions, 3: from(2) + sessions, 4: from(2) + sessions,
				5: from(2) + sessions,
			},
		},
		{"loss", nil, map[int]string{1: loss, 2: loss, 3: loss, 4: loss, 5: loss}},
	} {
		t.Run(fault.name, func(t *testing.T) {
			w.T, w.Lab.T = t, t
			for _, h := range w.Hosts {
				h.T = t
			}
			timeout := 2 * time.Second
			lossy := fault.name == "loss"
			if lossy {
				timeout = 5 * time.Second
			}

			// Break the network under load, and heal it.
			s := startWorkload(w, fault.name, timeout)
			time.Sleep(time.Second) // load before the fault
			for n, rule := range fault.drops {
				w.Hosts[w.Nodes[n-1]].Drop(rule)
			}
			cut := time.Now()
			time.Sleep(lasts) // for which the network is broken
			healing := time.Now()
			dropped := 0
			for n := range fault.drops {
				dropped += w.Hosts[w.Nodes[n-1]].Heal()
			}
			healed := time.Now()
			w.Until("all nodes have found each other again", w.Connected)
			rejoined := time.Since(healed)
			w.Until("checks are active again", func() error { return s.active(healed) })
			answering := time.Since(healed)
			time.Sleep(time.Until(healed.Add(2 * time.Second))) // for more of them, whose answers are judged
			s.end()

			// Every stored write reaches every node.
			for _, a := range s.attempts {
				if a.stored() {
					keys[a.key] = true
				}
			}
			quiet := time.Now()
			w.Until("all nodes have as many records as were written", func() error {
				return allHaveRecords(w, recordsFor(keys))
			})
			level := time.Since(quiet)
			if err := allReject(w, keys); err != nil {
				t.Error(err)
			}

			t.Logf("%d packets dropped; all sessions %s after healing, sets equal %s after the last write, "+
				"%d records; %d writes, %d checks",
				dropped, rejoined.Round(time.Millisecond), level.Round(time.Millisecond), len(keys), len(s.attempts), s.checks)
			harness.SaveReport(t, history.Report{
				Nodes: 5, Rounds: 1,
				Counts: history.Counts{Checks: int64(s.checks), Faults: map[string]int{"partition/other": 1}},
			})
			if dropped == 0 {
				t.Error("nothing was dropped: the test shows nothing")
			}
			if rejoined > 10*time.Second {
				t.Errorf("all nodes are connected %s after healing, want at most 10 s", rejoined)
			}
			if answering > 10*time.Second {
				t.Errorf("checks are active again %s after healing, want at most 10 s", answering)
			}
			for i, m := range w.Nodes {
				s.judge(m, slices.Contains(fault.minority, i+1), lossy, cut, healing, healed)
			}

			for _, m := range w.Nodes {
				all := &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_ALL}
				if receipt, err := w.Revoke(t.Context(), m, fault.name+"-all-"+m.Name, all); err != nil {
					t.Errorf("Revoke on %s = %v, %v, want all nodes to acknowledge", m.Name, receipt, err)
				}
				keys["jti:"+fault.name+"-all-"+m.Name] = true
			}
			if t.Failed() {
				for _, m := range w.Nodes {
					t.Logf("%s:\n%s", m.Name, m.Proc.Stderr())
				}
			}
		})
		if t.Failed() {
			return
		}
	}

	w.T = t
	w.StopAndCompare(recordsFor(keys))
}

// The nftables rules for the packets to drop.
const (
	loss   = "numgen random mod 100 < 20"
	gossip = "th dport 7956 meta l4proto { tcp, udp }"
	// Both directions: over a half-open stream, peers would rightly acknowledge what gossip has brought them.
	sessions = " tcp sport != 7956 tcp dport != 7956"
)

// active returns nil if every node has answered Active to a check that began after since.
func (s *workload) active(since time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.w.Nodes {
		if !slices.ContainsFunc(s.observations, func(c observation) bool {
			return c.node == m && c.began.After(since) && c.verdict == revokdv1.Verdict_VERDICT_ACTIVE
		}) {
			return fmt.Errorf("not on %s", m.Name)
		}
	}
	return nil
}

// judge checks the answers of one node during a partition. The partition was complete from cut to healing, and gone at
// healed.
func (s *workload) judge(m *harness.Member, minority, lossy bool, cut, healing, healed time.Time) {
	t := s.w.T
	t.Helper()
	var local, ok, failed, active, unknown int
	var lastActive, again time.Time
	var took []time.Duration
	example := &attempt{}

	// Count the writes that lie wholly within the partition.
	for i := range s.attempts {
		a := &s.attempts[i]
		if a.node != m || a.began.Before(cut) || a.ended.After(healing) {
			continue
		}
		switch {
		case !a.quorum && a.err == nil:
			local++
		case !a.quorum:
			t.Errorf("a local write on %s: %v, want success", m.Name, a.err)
		case a.err == nil && minority && a.covered: // a majority may have acknowledged it before the cut
		case a.err == nil:
			ok++
			took = append(took, a.ended.Sub(a.began))
			limit := s.timeout
			if a.began.Sub(cut) < replication.LeaseWait { // the minority may still hold leases
				limit += replication.LeaseWait
			}
			if !lossy && took[len(took)-1] >= limit {
				t.Errorf("%s: the quorum write of %s took %s, want less than %s: %v",
					m.Name, a.key, took[len(took)-1], limit, a.receipt)
			}
		default:
			failed, example = failed+1, a
			if connect.CodeOf(a.err) != connect.CodeDeadlineExceeded ||
				!slices.Contains(a.receipt.GetConfirmed(), m.Name) || len(a.receipt.GetUnconfirmed()) == 0 {
				t.Errorf("%s: a failed quorum write = %v, %v, want a timeout and a partial receipt",
					m.Name, a.receipt, a.err)
			}
		}
	}

	// Count the verdicts during the partition, and find the first Active after it.
	for _, c := range s.observations {
		if c.node != m {
			continue
		}
		switch isActive := c.verdict == revokdv1.Verdict_VERDICT_ACTIVE; {
		case c.began.Before(cut):
		case c.began.After(healing):
			if isActive && again.IsZero() && c.began.After(healed) {
				again = c.began
			}
		case isActive:
			active, lastActive = active+1, c.began
		default:
			unknown++
		}
	}
	if again.IsZero() {
		t.Errorf("%s: checks are not active again", m.Name)
	}

	switch {
	case minority:
		t.Logf("%s, a minority: %d local writes; unknown since %s after the cut; active again %s after healing; "+
			"%d writes refused by quorum, such as: %v %v",
			m.Name, local, lastActive.Sub(cut).Round(time.Millisecond), again.Sub(healed).Round(time.Millisecond), failed, example.err, example.receipt)
		if ok > 0 || failed == 0 {
			t.Errorf("%s, in the minority: %d quorum writes succeeded and %d failed, want only failures",
				m.Name, ok, failed)
		}
		if lastActive.Sub(cut) > faultlab.Staleness || unknown == 0 {
			t.Errorf("%s: active until %s after the cut, %d unknown, want unknown within %s",
				m.Name, lastActive.Sub(cut), unknown, faultlab.Staleness)
		}
	default:
		slices.Sort(took)
		at := func(percent int) time.Duration {
			if len(took) == 0 {
				return 0
			}
			return took[(len(took)-1)*percent/100].Round(time.Millisecond)
		}
		t.Logf("%s: %d local writes; %d of %d acknowledged by a majority, in %s, %s, %s (p50, p99, max); "+
			"%d of %d checks active",
			m.Name, local, ok, ok+failed, at(50), at(99), at(100), active, active+unknown)
		least := 0.95
		if lossy {
			least = 0.5
		}
		if float64(ok) < least*float64(ok+failed) || float64(active) < least*float64(active+unknown) || ok == 0 ||
			active == 0 {
			t.Errorf("%s, in the majority: %d of %d writes and %d of %d checks succeeded, want %.0f %%",
				m.Name, ok, ok+failed, active, active+unknown, 100*least)
		}
	}
}

// A node that starts during a partition answers Unknown and is not ready, whatever it has on disk. That also holds if
// all nodes start in isolation. Once they meet, each has every record that any of them has acknowledged.
func TestPartitionedStart(t *testing.T) {
	w := newNetwork(t, 3)
	w.Form()
	keys := map[string]bool{}
	write := func(m *harness.Member, id string, level revokdv1.AckLevel) {
		t.Helper()
		if receipt, err := w.Revoke(t.Context(), m, id, &revokdv1.WriteOptions{Ack: level}); err != nil {
			t.Fatalf("Revoke(%s) on %s = %v, %v, want success", id, m.Name, receipt, err)
		}
		keys["jti:"+id] = true
	}
	isolate := func(nodes ...*harness.Member) {
		for _, m := range nodes {
			w.Hosts[m].Drop("ip saddr 10.77.0.0/24")
		}
	}

	restart := func(nodes ...*harness.Member) {
		t.Helper()
		for _, m := range nodes {
			w.Kill(m)
		}
		var starting sync.WaitGroup
		for _, m := range nodes {
			starting.Go(func() { w.StartNode(m, true) })
		}
		starting.Wait()
		if t.Failed() {
			t.FailNow()
		}
	}

	expectUnknown := func(nodes ...*harness.Member) {
		t.Helper()
		end := time.Now().Add(faultlab.Staleness + time.Second)
		for ; time.Now().Before(end); time.Sleep(100 * time.Millisecond) { // it must hold at every poll
			for _, m := range nodes {
				v, err := w.Check(m, "nobody-revokes-this")
				if err != nil || v.GetVerdict() != revokdv1.Verdict_VERDICT_UNKNOWN {
					t.Fatalf("Check on %s, cut off since its start = %v, %v, want unknown", m.Name, v, err)
				}
				if m.Proc.Ready(t.Context()) {
					t.Fatalf("%s is ready, want it unready while it is cut off", m.Name)
				}
			}
		}
	}

	healAndAwait := func(nodes ...*harness.Member) {
		t.Helper()
		dropped := 0
		for _, m := range nodes {
			dropped += w.Hosts[m].Heal()
		}
		healed := time.Now()
		if dropped > 0 {
			reportPartitions(t, 3, 1)
		}
		w.Until("all are there again", w.Connected)
		w.Until("all are ready", func() error {
			for _, m := range w.Nodes {
				v, err := w.Check(m, "nobody-revokes-this")
				if err != nil || v.GetVerdict() != revokdv1.Verdict_VERDICT_ACTIVE || !m.Proc.Ready(t.Context()) {
					return fmt.Errorf("%s: %v %v", m.Name, v, err)
				}
			}
			return nil
		})
		w.Until("all have everything", func() error { return allHaveRecords(w, recordsFor(keys)) })
		if took := time.Since(healed); took > 10*time.Second {
			t.Errorf("the cluster has recovered %s after healing, want at most 10 s", took)
		}
		if err := allReject(w, keys); err != nil {
			t.Error(err)
		}
	}

	// One node restarts in isolation, after writes on both sides.
	last := w.Nodes[2]
	for i := range 50 {
		write(last, fmt.Sprint("before-", i), revokdv1.AckLevel_ACK_LEVEL_QUORUM)
	}
	isolate(last)
	for i := range 50 {
		write(w.Nodes[0], fmt.Sprint("majority-", i), revokdv1.AckLevel_ACK_LEVEL_QUORUM)
		write(last, fmt.Sprint("minority-", i), revokdv1.AckLevel_ACK_LEVEL_LOCAL)
	}
	restart(last)
	expectUnknown(last)
	healAndAwait(last)

	// All nodes restart in isolation, each with writes that only it has.
	isolate(w.Nodes...)
	for i := range 50 {
		for _, m := range w.Nodes {
			write(m, fmt.Sprint("each-", i, m.Name), revokdv1.AckLevel_ACK_LEVEL_LOCAL)
		}
	}
	restart(w.Nodes...)
	expectUnknown(w.Nodes...)
	healAndAwait(w.Nodes...)
	write(w.Nodes[1], "after", revokdv1.AckLevel_ACK_LEVEL_ALL)
	w.StopAndCompare(recordsFor(keys))
}

// Replication does not depend on gossip: the session with a node that gossip has declared dead stays up, and is
// reopened after it breaks.
func TestPartitionOfGossip(t *testing.T) {
	w := newNetwork(t, 3)
	w.Form()
	for _, h := range w.Hosts {
		h.Drop(gossip)
	}
	third := func() *revokdv1.Member {
		res, err := w.Nodes[0].Admin.Members(t.Context(), connect.NewRequest(&revokdv1.MembersRequest{}))
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range res.Msg.GetMembers() {
			if p.GetName() == "n3" {
				return p
			}
		}
		t.Fatalf("n3 is not among %v", res.Msg.GetMembers())
		return nil
	}

	w.Until("n3 is declared dead", func() error {
		if p := third(); p.GetStatus() != "dead" {
			return fmt.Errorf("%v", p)
		}
		return nil
	})
	if p := third(); !p.GetConnected() {
		t.Errorf("n3 after it was declared dead = %v, want it still connected", p)
	}

	// Break the session too, and then block only gossip again.
	h := w.Hosts[w.Nodes[2]]
	h.Drop(gossip, "tcp dport 7950", "tcp sport 7950")
	w.Until("the session ends", func() error {
		if p := third(); p.GetConnected() {
			return fmt.Errorf("%v", p)
		}
		return nil
	})
	h.Drop(gossip)
	w.Until("all acknowledge again", func() error {
		_, err := w.Revoke(t.Context(), w.Nodes[0], "id", &revokdv1.WriteOptions{
			Ack: revokdv1.AckLevel_ACK_LEVEL_ALL, AckTimeout: durationpb.New(time.Second),
		})
		return err
	})
	if p := third(); p.GetStatus() != "dead" {
		t.Errorf("n3 = %v, want it still dead, or the test shows nothing", p)
	}
	reportPartitions(t, 3, 2)
}

// reportPartitions saves a report that counts the partitions that took effect.
func reportPartitions(t *testing.T, nodes, times int) {
	t.Helper()
	harness.SaveReport(t, history.Report{
		Nodes: nodes, Rounds: times, Counts: history.Counts{Faults: map[string]int{"partition/other": times}},
	})
}
