//go:build unix

package node

import (
	"bufio"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"io"
	"math/big"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/wait"
)

// benchRecordCount returns how many records the nodes of these benchmarks hold.
func benchRecordCount() int {
	if testing.Short() {
		return 1_000_000
	}
	return 10_000_000
}

// departedOrigin is the origin of the records that the nodes hold from the beginning. Its node has left the cluster.
var departedOrigin = replication.Origin{Index: 1, ID: replication.MakeOrigin(42, replication.Bulk), Node: "gone"}

// preload puts records of departedOrigin into a node without a disk, as a start from a journal would, so its
// replication log stays empty. The parameter records is how many the origin has written, and the node gets those with
// the sequence numbers 1 to held. The numbers are unrelated to the order of the fingerprints.
func preload(b *testing.B, n *Node, records, held int) {
	b.Helper()
	one := deny(b, "x")
	one.ExpiresAt = time.Now().Add(time.Hour).UnixMilli()
	plan, err := n.table.Plan(one, revocation.PlanOptions{Wall: time.Now().UnixMilli(), Filtered: n.Now()})
	if err != nil {
		b.Fatalf("Plan: %v", err)
	}
	rec := n.table.Record(plan.Main())
	if _, err := n.table.Define(plan.Main().Shape, rec.ExpiresAt, n.Now(), revocation.Unbound); err != nil {
		b.Fatalf("Define: %v", err)
	}

	n.table.Expect(held)
	value := rec.Value
	expires := rec.ExpiresAt
	step := ^uint64(0) / uint64(records)
	for i := range uint64(records) {
		number := i*999_999_937%uint64(records) + 1 // the factor is prime, so every number occurs once
		if number > uint64(held) {
			continue
		}
		// Spread the times over an hour, and the fingerprints over their whole range in ascending order.
		rec.Value = value - int64(number%3_600_000)
		rec.ExpiresAt = expires + uint32(number%3600)
		rec.Fingerprint = revocation.Fingerprint{Hi: i*step + i*0x9e3779b97f4a7c15%step, Lo: i * 0x9e3779b97f4a7c15}
		dot := uint64(replication.MakeDot(departedOrigin.Index, number))
		if _, err := n.table.Merge(rec, dot, n.Now(), false); err != nil {
			b.Fatalf("Merge: %v", err)
		}
	}

	vector := []replication.VectorEntry{{Index: departedOrigin.Index, Number: uint64(held)}}
	if err := n.replicator.initStateMachine([]replication.Origin{departedOrigin}, vector, nil); err != nil {
		b.Fatalf("begin: %v", err)
	}

	// Wait until the state machine has finished the work that it does in steps after a start.
	wait.For(b, time.Minute, "the state machine is idle", func() bool {
		n.replicator.mu.Lock()
		defer n.replicator.mu.Unlock()
		return n.replicator.core.Deadline()-n.cfg.Clock.Mono() > 50*time.Millisecond
	})
}

// newUnlinkedMesh starts nodes without disks, links or anti-entropy.
func newUnlinkedMesh(b *testing.B, wrap func(node, peer string, s Stream) Stream, names ...string) *mesh {
	m := &mesh{
		t: b, names: names, wrap: wrap, nodes: map[string]*Node{}, stops: map[string]func(){},
		cutLink: map[string]func(){},
	}
	for _, name := range names {
		m.start(name, Config{
			Name: name, Durability: DurabilityMemory, Key: testKey, Cluster: &ClusterConfig{}, AuditEvery: -1,
		})
	}
	b.Cleanup(func() {
		for _, name := range names {
			m.stops[name]()
		}
		m.wg.Wait()
	})
	return m
}

// BenchmarkDifference measures how a node that lacks some of ten million records catches up with two nodes that have
// them, in one process without disks. With "log" the missing records are in the peers' replication logs. With "scan"
// the peers have just started, and must scan their tables.
func BenchmarkDifference(b *testing.B) {
	for _, missing := range []int{100, 1_000_000} {
		if missing > benchRecordCount()/10 {
			missing = benchRecordCount() / 10
		}
		for _, way := range []string{"log", "scan"} {
			b.Run(fmt.Sprintf("missing=%d/%s", missing, way), func(b *testing.B) {
				var bytes atomic.Int64
				m := newUnlinkedMesh(b, func(node, peer string, s Stream) Stream {
					if node != "c" && peer != "c" {
						return s
					}
					return &observedStream{Stream: s, bytesSent: &bytes, onHandled: func() {}}
				}, "a", "b", "c")

				// Give a and b the records that c lacks.
				records := benchRecordCount()
				want := records
				if way == "log" {
					for _, name := range m.names {
						preload(b, m.nodes[name], records, records)
					}
					m.link("a", "b")
					m.waitNodesCaughtUp(b, "a", "b")
					want += missing
					batch := make([]revocation.Request, 0, MaxBatch)
					for i := range missing {
						r := deny(b, fmt.Sprint("more-", i))
						r.ExpiresAt = time.Now().Add(time.Hour).UnixMilli()
						batch = append(batch, r)
						if len(batch) == MaxBatch || i == missing-1 {
							_, _, err := m.nodes["a"].Write(b.Context(), batch, WriteOptions{Ack: AckLocal, Bulk: true})
							if err != nil {
								b.Fatalf("Write: %v", err)
							}
							batch = batch[:0]
						}
					}
				} else {
					for _, name := range []string{"a", "b"} {
						preload(b, m.nodes[name], records, records)
					}
					preload(b, m.nodes["c"], records, records-missing)
					m.link("a", "b")
				}
				size := func(name string) int { n, _ := m.nodes[name].table.Size(); return n }
				m.waitUntil("b has all", func() bool { return size("b") == want })

				b.ResetTimer()
				used := cpuTime(b)
				m.link("a", "c")
				m.link("b", "c")
				m.waitUntil("c has all", func() bool { return size("c") == want })
				b.StopTimer()
				b.ReportMetric(float64(b.Elapsed().Microseconds())/1000, "ms-level")
				b.ReportMetric((cpuTime(b)-used).Seconds()*1000, "cpu-ms")

				m.waitUntil("c's vector has all", func() bool {
					m.nodes["c"].replicator.mu.Lock()
					defer m.nodes["c"].replicator.mu.Unlock()
					held := uint64(0)
					for _, v := range m.nodes["c"].replicator.core.Vector() {
						held += v.Number
					}
					return held == uint64(want)
				})
				b.ReportMetric(float64(bytes.Load()), "bytes")
				b.ReportMetric(float64(bytes.Load())/float64(missing*replication.RecordSize), "bytes/size")
			})
		}
	}
}

// waitNodesCaughtUp waits until the named nodes have caught up.
func (m *mesh) waitNodesCaughtUp(b *testing.B, names ...string) {
	for _, name := range names {
		m.waitUntil(name+" has caught up", func() bool { return m.nodes[name].caughtUp.Load() })
	}
}

// framedStream is a [Stream] over a connection. Each message is preceded by its length.
type framedStream struct {
	conn net.Conn
	in   *bufio.Reader
	sent *atomic.Int64
}

func (f *framedStream) Send(b []byte) error {
	f.sent.Add(int64(len(b)))
	if _, err := f.conn.Write(binary.BigEndian.AppendUint32(make([]byte, 0, 4), uint32(len(b)))); err != nil {
		return err
	}
	_, err := f.conn.Write(b)
	return err
}

func (f *framedStream) Receive() ([]byte, error) {
	var length [4]byte
	if _, err := io.ReadFull(f.in, length[:]); err != nil {
		return nil, err
	}
	b := make([]byte, min(binary.BigEndian.Uint32(length[:]), replication.MaxMessage))
	_, err := io.ReadFull(f.in, b)
	return b, err
}

func (f *framedStream) Close() { _ = f.conn.Close() }

// linkTLS is like link, but uses a TLS connection on a loopback address. It adds the bytes of all messages to sent.
func (m *mesh) linkTLS(b *testing.B, from, to string, sent *atomic.Int64) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		b.Fatalf("ecdsa.GenerateKey: %v", err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		b.Fatalf("x509.CreateCertificate: %v", err)
	}

	ln, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
	})
	if err != nil {
		b.Fatalf("tls.Listen: %v", err)
	}
	b.Cleanup(func() { ln.Close() })
	m.wg.Go(func() {
		if conn, err := ln.Accept(); err == nil {
			stream := &framedStream{conn, bufio.NewReaderSize(conn, 64<<10), sent}
			_ = m.nodes[to].Session(b.Context(), stream, SessionPeer{Name: from})
		}
	})

	conn, err := tls.Dial("tcp", ln.Addr().String(), &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		b.Fatalf("tls.Dial: %v", err)
	}
	m.wg.Go(func() {
		stream := &framedStream{conn, bufio.NewReaderSize(conn, 64<<10), sent}
		_ = m.nodes[from].Session(b.Context(), stream, SessionPeer{Name: to, Dialed: true})
	})
}

// BenchmarkBootstrap measures how an empty node copies ten million records from three nodes over TLS, in one process
// without disks.
func BenchmarkBootstrap(b *testing.B) {
	m := newUnlinkedMesh(b, nil, "a", "b", "c", "d")
	for _, name := range []string{"a", "b", "c"} {
		preload(b, m.nodes[name], benchRecordCount(), benchRecordCount())
	}

	var sent atomic.Int64
	b.ResetTimer()
	used := cpuTime(b)
	for _, name := range []string{"a", "b", "c"} {
		m.linkTLS(b, name, "d", &sent)
	}
	m.waitUntil("d has all", func() bool { n, _ := m.nodes["d"].table.Size(); return n == benchRecordCount() })
	b.StopTimer()
	b.ReportMetric(b.Elapsed().Seconds(), "s-level")
	b.ReportMetric((cpuTime(b) - used).Seconds(), "cpu-s")
	b.ReportMetric(float64(sent.Load())/float64(benchRecordCount()), "bytes/record")
}
