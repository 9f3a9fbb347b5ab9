package replication

import (
	"testing"
	"time"
)

// discardStore is a store that discards records, so that a benchmark measures only the state machine.
type discardStore struct{ mapStore }

func (*discardStore) Ahead([]Key) {}

func (*discardStore) Merge(*Record, Dot, Now, bool) (Merged, error) {
	return Merged{Changed: true}, nil
}

// BenchmarkReplicas copies records from one replica to another without a network. One operation is one record, and
// includes the work of both sides.
func BenchmarkReplicas(b *testing.B) {
	for _, size := range []int{1, 32, 1000} {
		b.Run(map[int]string{1: "single", 32: "batches of 32", 1000: "batches of 1000"}[size], func(b *testing.B) {
			p := newPair(b, nil)
			for i := range p.replicas {
				p.replicas[i].store = &discardStore{}
			}
			records := make([]Record, size)
			for i := range records {
				records[i] = testRecord(uint64(i), 1)
			}

			var message []byte
			b.ReportAllocs()
			b.ResetTimer()
			for n := 0; n < b.N; n += size {
				p.now.Mono += 100 * time.Microsecond
				p.replicas[nodeA].Step(p.now,
					Written{Index: p.originIndex[nodeA], First: p.nextNumber[nodeA], Records: records})
				p.nextNumber[nodeA] += uint64(size)
				for side := range 2 {
					for {
						message = p.replicas[side].Fill(p.now, pairSession, message[:0])
						if len(message) == 0 {
							break
						}
						out := p.replicas[1-side].Step(p.now, Received{pairSession, message})
						if len(out.Journal) > 0 {
							p.replicas[1-side].Step(p.now, Journaled{out.Journal[len(out.Journal)-1].Token})
						}
					}
				}
			}

			b.StopTimer()
			p.exchange(10 * time.Millisecond)
			if v := p.replicas[nodeB].Vector(); v[len(v)-1].Number < uint64(b.N) {
				b.Fatalf("the receiver's Vector() = %v, want at least %d records", v, b.N)
			}
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "records/s")
		})
	}
}

// BenchmarkClients measures how long a node with 2000 origins takes to push one record to 1000 clients.
func BenchmarkClients(b *testing.B) {
	const clients = 1000
	r, err := New(testConfig("a"), newMapStore(), nil, nil)
	if err != nil {
		b.Fatal(err)
	}
	now := Now{Mono: time.Hour}
	for i := range uint64(2000) {
		r.origins.add(Origin{ID: OriginID(1000 + i), Node: "old"}).applied = 5
	}
	index, err := r.NewOrigin(2)
	if err != nil {
		b.Fatal(err)
	}

	for id := range PeerID(clients) {
		r.Step(now, Connected{Peer: id, Client: true})
		r.Step(now, Received{
			id,
			buildMessage(func(w *writer) {
				w.hello(hello{version: 3, name: "c", boot: 1, client: true})
			}),
		})
		r.Step(now, Received{id, buildMessage(func(w *writer) { w.beginFrame(frameVector); w.uint(0); w.endFrame() })})
	}

	var message []byte
	fill := func() {
		for id := range PeerID(clients) {
			for {
				message = r.Fill(now, id, message[:0])
				if len(message) == 0 {
					break
				}
			}
		}
	}
	fill()

	records := []Record{testRecord(1, 1)}
	b.ReportAllocs()
	b.ResetTimer()
	for n := range uint64(b.N) {
		now.Mono += time.Millisecond
		r.Step(now, Written{Index: index, First: n + 1, Records: records})
		fill()
	}
	b.ReportMetric(b.Elapsed().Seconds()*1e9/float64(b.N)/clients, "ns/client")
}
