//go:build unix

package node

import (
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/wait"
)

// observedStream counts the bytes sent on a stream, and reports when the node has handled a message. That is when the
// node asks for the next one.
type observedStream struct {
	Stream
	onHandled func()        // called before each Receive
	bytesSent *atomic.Int64 // the number of bytes sent
}

func (w *observedStream) Send(b []byte) error {
	w.bytesSent.Add(int64(len(b)))
	return w.Stream.Send(b)
}

func (w *observedStream) Receive() ([]byte, error) {
	w.onHandled()
	return w.Stream.Receive()
}

// propagationTrial holds the revocations of one writer, and measures when each takes effect on the other nodes.
type propagationTrial struct {
	requests     []revocation.Request
	claims       []*revocation.Claims // for each request, a token that it revokes
	writeBegan   []atomic.Int64       // when each write began, in nanoseconds since began; 0: not yet
	began        time.Time
	mu           sync.Mutex                 // guards the fields below
	inForceCount map[string]int             // by node: how many of the revocations are in force there
	delays       map[string][]time.Duration // by node: how long each of them took
}

// newPropagationTrial prepares count revocations whose token ids begin with name.
func newPropagationTrial(t testing.TB, name string, count int) *propagationTrial {
	now := time.Now()
	tr := &propagationTrial{
		writeBegan: make([]atomic.Int64, count), began: now,
		inForceCount: map[string]int{}, delays: map[string][]time.Duration{},
	}
	for i := range count {
		id := fmt.Sprintf("%s-%d", name, i)
		request := revocation.Request{Match: match(t, "iss=i,jti="+id), ExpiresAt: now.Add(time.Hour).UnixMilli()}
		tr.requests = append(tr.requests, request)
		tr.claims = append(tr.claims, claimsAt(t, now, id))
	}
	return tr
}

// observe records the delay of each revocation that has taken effect on n since the last call.
func (tr *propagationTrial) observe(name string, n *Node) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	i := tr.inForceCount[name]
	for ; i < len(tr.claims); i++ {
		at := tr.writeBegan[i].Load()
		if at == 0 || n.Check(tr.claims[i]).Status != revocation.Revoked {
			break
		}
		tr.delays[name] = append(tr.delays[name], time.Since(tr.began)-time.Duration(at))
	}
	tr.inForceCount[name] = i
}

// awaitDelays waits until all revocations are in force on the nodes in others. It returns for each revocation how long
// it took to reach the last of them.
func (tr *propagationTrial) awaitDelays(t testing.TB, others []string) []time.Duration {
	err := wait.Poll(time.Minute, time.Millisecond, func() error {
		tr.mu.Lock()
		defer tr.mu.Unlock()
		for _, name := range others {
			if tr.inForceCount[name] != len(tr.claims) {
				return fmt.Errorf("revocations in force = %v, want %d on each node", tr.inForceCount, len(tr.claims))
			}
		}
		return nil
	})
	if err != nil {
		t.Fatalf("after a minute: %v", err)
	}

	all := make([]time.Duration, len(tr.claims))
	for _, name := range others {
		for i, d := range tr.delays[name] {
			all[i] = max(all[i], d)
		}
	}
	return all
}

// reportDelays reports the median, the p99 and the maximum of the delays. It sorts all.
func reportDelays(b *testing.B, all []time.Duration, suffix string) {
	slices.Sort(all)
	b.ReportMetric(float64(all[len(all)/2].Microseconds())/1000, "p50-ms"+suffix)
	b.ReportMetric(float64(all[len(all)*99/100].Microseconds())/1000, "p99-ms"+suffix)
	b.ReportMetric(float64(all[len(all)-1].Microseconds())/1000, "max-ms"+suffix)
}

// cpuTime returns the CPU time that this process has used. On a busy machine it says more than the elapsed time.
func cpuTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatalf("syscall.Getrusage: %v", err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

var fiveNodes = []string{"a", "b", "c", "d", "e"}

// newObservedMesh starts five nodes without disks. It calls observe on a node after each message that the node has
// handled, and counts the bytes that all nodes send.
func newObservedMesh(
	b *testing.B, cfg Config, observe func(name, peer string, n *Node),
) (m *mesh, bytes *atomic.Int64) {
	cfg.Durability = DurabilityMemory
	cfg.Key = testKey
	bytes = new(atomic.Int64)
	var nodes atomic.Pointer[map[string]*Node]
	m = newWrappedMesh(b, cfg, func(name, peer string, s Stream) Stream {
		return &observedStream{Stream: s, bytesSent: bytes, onHandled: func() {
			if list := nodes.Load(); list != nil {
				observe(name, peer, (*list)[name])
			}
		}}
	}, fiveNodes...)
	m.waitCaughtUp()
	nodes.Store(&m.nodes)
	return m, bytes
}

// BenchmarkPropagation measures the time from a write until the last of five nodes answers Revoked. The nodes take
// turns writing single revocations at a fixed rate. They run in one process without disks.
func BenchmarkPropagation(b *testing.B) {
	for _, rate := range []int{100, 1_000, 10_000} {
		b.Run(fmt.Sprintf("%d", rate), func(b *testing.B) {
			trials := map[string]*propagationTrial{}
			count := max(100, min(rate*3, 20_000)) / len(fiveNodes)
			for _, name := range fiveNodes {
				trials[name] = newPropagationTrial(b, name, count)
			}
			m, _ := newObservedMesh(b, Config{}, func(name, peer string, n *Node) { trials[peer].observe(name, n) })

			b.ResetTimer()
			began := time.Now()
			for i := range count * len(fiveNodes) {
				if wait := time.Until(began.Add(time.Second * time.Duration(i) / time.Duration(rate))); wait > 0 {
					time.Sleep(wait) // keeps to the rate
				}
				name := fiveNodes[i%len(fiveNodes)]
				tr := trials[name]
				tr.writeBegan[i/len(fiveNodes)].Store(int64(time.Since(tr.began)))
				request := tr.requests[i/len(fiveNodes):][:1]
				if _, _, err := m.nodes[name].Write(b.Context(), request, WriteOptions{Ack: AckLocal}); err != nil {
					b.Fatalf("Write: %v", err)
				}
			}
			took := time.Since(began)

			var all []time.Duration
			for _, name := range fiveNodes {
				others := slices.DeleteFunc(slices.Clone(fiveNodes), func(n string) bool { return n == name })
				all = append(all, trials[name].awaitDelays(b, others)...)
			}
			reportDelays(b, all, "")
			b.ReportMetric(float64(len(all))/took.Seconds(), "revocations/s")
		})
	}
}

// BenchmarkBulk measures how long a million revocations, written on one node in batches of a thousand, take to reach
// all five nodes. With beside=true it also measures the delay of single revocations that another node writes meanwhile.
func BenchmarkBulk(b *testing.B) {
	count := 1_000_000
	if testing.Short() {
		count = 100_000
	}
	for _, beside := range []bool{false, true} {
		b.Run(fmt.Sprintf("beside=%v", beside), func(b *testing.B) {
			now := time.Now()
			single := newPropagationTrial(b, "single", 20_000)
			m, _ := newObservedMesh(b, Config{}, func(name, peer string, n *Node) {
				if peer == "b" {
					single.observe(name, n)
				}
			})

			b.ResetTimer()
			began := time.Now()
			used := cpuTime(b)

			// Node b writes a single revocation every 2 ms.
			var writers sync.WaitGroup
			stop := make(chan struct{})
			wrote := 0
			if beside {
				writers.Go(func() {
					t := time.NewTicker(2 * time.Millisecond)
					defer t.Stop()
					for ; wrote < len(single.requests); wrote++ {
						select {
						case <-stop:
							return
						case <-t.C:
						}
						single.writeBegan[wrote].Store(int64(time.Since(single.began)))
						request := single.requests[wrote:][:1]
						_, _, err := m.nodes["b"].Write(b.Context(), request, WriteOptions{Ack: AckLocal})
						if err != nil {
							b.Errorf("Write: %v", err)
						}
					}
				})
			}

			// Node a writes the bulk.
			batch := make([]revocation.Request, MaxBatch)
			for first := 0; first < count; first += MaxBatch {
				for i := range batch {
					batch[i] = revocation.Request{
						Match:     match(b, "iss=i,jti=bulk-"+strconv.Itoa(first+i)),
						ExpiresAt: now.Add(time.Hour).UnixMilli(),
					}
				}
				_, _, err := m.nodes["a"].Write(b.Context(), batch, WriteOptions{Ack: AckLocal, Bulk: true})
				if err != nil {
					b.Fatalf("Write: %v", err)
				}
			}
			b.ReportMetric(time.Since(began).Seconds(), "s-written")
			for _, name := range fiveNodes {
				m.waitUntil(name+" has all records", func() bool {
					records, _ := m.nodes[name].table.Size()
					return records >= count
				})
			}
			b.ReportMetric(time.Since(began).Seconds(), "s-everywhere")
			b.ReportMetric((cpuTime(b) - used).Seconds(), "cpu-s")

			close(stop)
			writers.Wait()
			if beside {
				single.mu.Lock()
				single.claims = single.claims[:wrote]
				single.mu.Unlock()
				reportDelays(b, single.awaitDelays(b, []string{"a", "c", "d", "e"}), "-single")
			}
		})
	}
}
