//go:build long

package partition_test

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/gobuild"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

// A node has caught up within 300 ms of a partition's end. Only a stream lets it answer Active, so gossip cannot make
// this test pass.
func TestPartitionRecovery(t *testing.T) {
	w := newNetwork(t, 3, "--durability", "memory")
	w.Form()
	w.Until("all nodes are connected", w.Connected)

	alone := w.Nodes[2]
	for i, lasts := range []time.Duration{10 * time.Second, 6500 * time.Millisecond} { // two phases of SYN retries
		w.Hosts[alone].Drop("")
		for _, m := range w.Nodes[:2] {
			w.Hosts[m].Drop("ip saddr " + w.Hosts[alone].Addr.String())
		}
		missed := fmt.Sprint("missed-", i)
		if _, err := w.Revoke(t.Context(), w.Nodes[0], missed, nil); err != nil {
			t.Fatal(err)
		}
		time.Sleep(lasts) // for which the network is broken
		if err := harness.ExpectVerdict(t.Context(), alone.API, missed, revokdv1.Verdict_VERDICT_UNKNOWN); err != nil {
			t.Fatalf("the node is not partitioned: %v", err)
		}

		for _, m := range w.Nodes {
			w.Hosts[m].Heal()
		}
		healed := time.Now()
		w.Until("the node has caught up", func() error {
			return errors.Join(
				harness.ExpectVerdict(t.Context(), alone.API, missed, revokdv1.Verdict_VERDICT_REVOKED),
				harness.ExpectVerdict(t.Context(), alone.API, "valid", revokdv1.Verdict_VERDICT_ACTIVE),
			)
		})
		took := time.Since(healed)
		t.Logf("caught up %s after a partition of %s", took.Round(time.Millisecond), lasts)
		if took > 300*time.Millisecond {
			t.Errorf("catching up took %s, want at most 300 ms", took)
		}
	}
}

// The short retransmission timeout does no harm on a link with 100 ms of round trip and jitter, even if only one end
// has it.
func TestPartitionTuningOnLongLink(t *testing.T) {
	untuned, tuned := untunedProgram(t), harness.Program(t, "")
	link := netlab.Impairment{Delay: 45 * time.Millisecond, Jitter: 10 * time.Millisecond, InOrder: true}
	var before linkFigures
	if !t.Run("untuned", func(t *testing.T) { before = measureLink(t, link, untuned, untuned) }) {
		return
	}

	for name, receiver := range map[string]string{"tuned": tuned, "mixed": untuned} {
		t.Run(name, func(t *testing.T) {
			got := measureLink(t, link, tuned, receiver)
			if got.write > before.write*5/4 || got.bulk > 2*before.bulk || got.retransmitted > 0.05 {
				t.Errorf("measureLink = %+v, untuned %+v; want at most 1.25 times the write time, "+
					"twice the bulk time, and 5 %% retransmitted", got, before)
			}
		})
	}
}

// untunedProgram builds revokd as for a system on which the retransmission timeout cannot be lowered.
func untunedProgram(t *testing.T) string {
	stub, overlay := filepath.Join(t.TempDir(), "rto.go"), filepath.Join(t.TempDir(), "overlay.json")
	harness.WritePublic(t, stub, `package rawsock; import "net"; func LowerRTO(net.Conn) {}`)
	const file = "internal/shared/transport/rawsock/rto_linux.go"
	harness.WritePublic(t, overlay, fmt.Sprintf(`{"Replace":{%q:%q}}`, file, stub))
	return gobuild.Shared(t, gobuild.Root(t), "-overlay", overlay, "./cmd/revokd")
}

type linkFigures struct {
	write, bulk   time.Duration // the median quorum write; a bulk load until both nodes have it
	retransmitted float64       // share of all packets
}

// measureLink runs two programs as the nodes at the ends of a long link, and writes to the first.
func measureLink(t *testing.T, link netlab.Impairment, sender, receiver string) (f linkFigures) {
	const writes, bulk = 80, 50_000
	w := newNetwork(t, 2, "--durability", "memory")
	a, b := w.Nodes[0], w.Nodes[1]
	a.Program, b.Program = sender, receiver
	relayed, end := w.Lab.Relay(w.Hosts[b], link)
	defer end()
	w.Form()
	atStart := w.Hosts[a].Retransmitted() + w.Hosts[b].Retransmitted()
	retransmitted := func() int { return w.Hosts[a].Retransmitted() + w.Hosts[b].Retransmitted() - atStart }
	relayed.Forwarded.Store(0)

	took := make([]time.Duration, writes)
	var writers sync.WaitGroup
	for i := range took {
		writers.Go(func() {
			began, quorum := time.Now(), &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_QUORUM}
			if _, err := w.Revoke(t.Context(), a, fmt.Sprint("single-", i), quorum); err != nil {
				t.Error(err)
			}
			took[i] = time.Since(began)
		})
		time.Sleep(50 * time.Millisecond) // longer than a delayed ACK takes
	}
	writers.Wait()
	slices.Sort(took)
	f.write = took[writes/2]
	t.Logf("writes: %s; %d of %d packets retransmitted",
		harness.Quantiles(took), retransmitted(), relayed.Forwarded.Load())

	began := time.Now()
	loadBulk(t, a, bulk)
	w.Until("both nodes have the bulk load", func() error { return allHaveRecords(w, writes+bulk) })
	f.bulk = time.Since(began)
	again, all := retransmitted(), relayed.Forwarded.Load()
	f.retransmitted = float64(again) / float64(all)
	t.Logf("bulk: %s; in all %d of %d packets retransmitted", f.bulk.Round(time.Millisecond), again, all)
	return f
}

// loadBulk revokes n tokens in one stream, without waiting for other nodes.
func loadBulk(t *testing.T, m *harness.Member, n int) {
	t.Helper()
	stream := m.API.RevokeStream(t.Context())
	req := &revokdv1.RevokeStreamRequest{Options: &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_LOCAL}}
	for i := range n {
		req.Items = append(req.Items, harness.RevokeByID(fmt.Sprint("bulk-", i)))
		if len(req.Items) == 1000 || i == n-1 {
			if err := stream.Send(req); err != nil {
				t.Fatal(err)
			}
			req = new(revokdv1.RevokeStreamRequest)
		}
	}

	err := stream.CloseRequest()
	for err == nil {
		_, err = stream.Receive()
	}
	if !errors.Is(err, io.EOF) {
		t.Fatalf("RevokeStream ends with %v, want EOF", err)
	}
}
