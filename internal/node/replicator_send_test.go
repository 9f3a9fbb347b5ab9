package node

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
)

// slowClientStream holds up the fan-out, as thousands of clients would, until release is closed.
type slowClientStream struct {
	Stream
	entered func()
	release <-chan struct{}
}

func (s slowClientStream) TrySend([]byte) (bool, error) {
	s.entered()
	<-s.release
	return true, nil
}

func (slowClientStream) Flush() error { return nil }

// A write reaches a quorum and is acknowledged while the fan-out is still busy with the clients.
func TestAcknowledgementDoesNotWaitForClients(t *testing.T) {
	m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}}, "a", "b", "c")
	m.waitCaughtUp()
	n := m.nodes["a"]

	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	entered := make(chan struct{})
	end, _ := newStreamPair()
	stream := slowClientStream{end, sync.OnceFunc(func() { close(entered) }), ctx.Done()}
	var session sync.WaitGroup
	session.Go(func() { _ = n.Session(ctx, stream, SessionPeer{Name: "x", Client: true}) }) // ends with ctx
	defer session.Wait()
	defer cancel()

	select {
	case <-entered:
	case <-ctx.Done():
		t.Fatal("the fan-out has not written to the client")
	}
	if _, err := m.revoke("a", "x", AckQuorum, 10*time.Second); err != nil {
		t.Errorf("Write = %v, want nil", err)
	}
}

// socketClient is a client replica at the other end of a socket that can be full. It speaks only when the test says so,
// because a client that speaks is served at once, and would hide a wake-up that the fan-out has missed.
type socketClient struct {
	t       *testing.T
	m       *mesh
	session *session
	replica *replication.Replica
	table   *revocation.Table

	mu       sync.Mutex
	full     bool     // the socket takes only a part of each message
	unsent   [][]byte // the messages of which it has taken a part
	received [][]byte // the messages that the replica has yet to read
	direct   int      // calls of TrySend
}

func (c *socketClient) TrySend(message []byte) (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.direct++
	if c.full {
		c.unsent = append(c.unsent, bytes.Clone(message))
	} else {
		c.received = append(c.received, bytes.Clone(message))
	}
	return !c.full, nil
}

func (c *socketClient) Flush() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.received, c.unsent, c.full = append(c.received, c.unsent...), nil, false
	return nil
}

func (c *socketClient) Send(message []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.unsent) > 0 {
		c.t.Error("Send has overtaken the rest of an earlier message")
	}
	c.received = append(c.received, bytes.Clone(message))
	return nil
}

func (c *socketClient) Receive() ([]byte, error) { return nil, io.EOF }
func (c *socketClient) Close()                   {}

// newSocketClient returns a client that has a session with the node "a" of m. The test takes the place of the session's
// own goroutines, so that it can let them be late.
func newSocketClient(t *testing.T, m *mesh, takesLease bool) *socketClient {
	m.waitCaughtUp()
	c, r, key := &socketClient{t: t, m: m}, m.nodes["a"].replicator, revocation.Key{1}

	var err error
	if c.table, err = revocation.NewTable(revocation.TableConfig{Key: key}); err != nil {
		t.Fatalf("revocation.NewTable: %v", err)
	}
	t.Cleanup(func() { _ = c.table.Close() })
	c.replica, err = replication.New(replication.Config{
		Name: "x", Boot: 1, KeyID: uint64(key.ID()), Client: true, Random: rand.Uint64, Deadline: view.RetainUntil,
		NoLease:      !takesLease,
		DefinitionID: func(rec *replication.Record) uint64 { return binary.BigEndian.Uint64(rec[24:32]) },
	}, &view.Store{Table: c.table}, nil, nil)
	if err != nil {
		t.Fatalf("replication.New: %v", err)
	}
	if c.session, err = r.openSession(c, SessionPeer{Name: "x", Client: true}); err != nil {
		t.Fatalf("openSession: %v", err)
	}
	t.Cleanup(func() { r.closeSession(c.session) })
	synctest.Wait()
	c.session.sender.mu.Lock()
	c.session.sender.running = true // so that no other starts
	c.session.sender.mu.Unlock()

	c.replica.Step(r.now(), replication.Connected{Peer: 1})
	return c
}

// speak hands the node the replica's next message, and returns false if there is none.
func (c *socketClient) speak() bool {
	r := c.m.nodes["a"].replicator
	message := c.replica.Fill(r.now(), 1, nil)
	if len(message) > 0 {
		r.step(replication.Received{Peer: c.session.id, Message: message})
	}
	return len(message) > 0
}

// listen runs the session's sender if it was woken, and hands the replica all that has arrived.
func (c *socketClient) listen() {
	r := c.m.nodes["a"].replicator
	synctest.Wait()
	w := &c.session.sender
	w.mu.Lock()
	woken := w.woken
	w.woken = false
	w.mu.Unlock()
	if woken {
		if err := r.sendAll(c.session); err != nil {
			c.t.Fatalf("sendAll: %v", err)
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	for _, message := range c.received {
		out := c.replica.Step(r.now(), replication.Received{Peer: 1, Message: message})
		if len(out.Close) > 0 {
			c.t.Fatalf("the replica ends the session: %v", out.Close[0].Err)
		}
	}
	c.received = nil
}

// revoke writes a revocation on the node, and returns how many messages the fan-out has then written to the socket.
func (c *socketClient) revoke(jti string) (messages int) {
	synctest.Wait()
	before := c.direct
	if _, err := c.m.revoke("a", jti, AckQuorum, time.Second); err != nil {
		c.t.Fatalf("Write: %v", err)
	}
	synctest.Wait()
	return c.direct - before
}

func (c *socketClient) records() int {
	n, _ := c.table.Size()
	return n
}

// wantRecords fails the test unless the replica holds n records.
func (c *socketClient) wantRecords(n int) {
	c.t.Helper()
	if got := c.records(); got != n {
		c.t.Errorf("the replica has %d records, want %d", got, n)
	}
}

// Once a socket has taken only a part of a message, the fan-out leaves it alone, even before the session's own sender
// has begun to wait for it. Otherwise a client that does not read would fill the node's memory. That sender delivers
// everything in order, and then the fan-out serves the client again.
func TestFanOutLeavesFullSocketAlone(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		c := newSocketClient(t, newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}}, "a"), false)
		for c.listen(); c.speak(); {
			c.listen()
		}

		c.full = true
		if c.revoke("first") == 0 {
			t.Fatal("the fan-out has written nothing to the socket, want a partial write")
		}
		if n := c.revoke("second"); n > 0 {
			t.Errorf("the fan-out has written %d more messages to the full socket, want 0", n)
		}

		c.listen()
		c.wantRecords(2)
		if c.revoke("third") == 0 {
			t.Error("the fan-out has written nothing to the socket that has room again")
		}
		c.listen()
		c.wantRecords(3)
	})
}

// The fan-out sends a client two messages at most, and the state machine does not wake that session again while there
// may be more. The rest must reach the client all the same. A copy of a table with an exemption has such a pair: a
// small message with the exemption, and then the first of the large ones.
func TestFanOutGoesOnAfterSecondMessage(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}})
		m.names = []string{"a"}
		cfg := Config{Name: "a", Key: revocation.Key{1}, Dir: t.TempDir(), Cluster: &ClusterConfig{}}
		m.start("a", cfg)
		m.waitCaughtUp()

		list := []revocation.Request{{Match: match(t, "iss=i,sub=ann"), Keep: []revocation.Match{match(t, "jti=kept")}}}
		for i := range 5000 { // more than one message holds
			expires := time.Now().Add(time.Hour).UnixMilli()
			list = append(list, revocation.Request{Match: match(t, fmt.Sprint("iss=i,jti=", i)), ExpiresAt: expires})
		}
		for batch := range slices.Chunk(list, MaxBatch) {
			if _, _, err := m.nodes["a"].Write(t.Context(), batch, WriteOptions{}); err != nil {
				t.Fatalf("Write: %v", err)
			}
		}

		// After a restart the node has no log of its records, so a client copies its table.
		m.stops["a"]()
		m.start("a", cfg)
		c := newSocketClient(t, m, false)
		for began := time.Now(); c.records() == 0 && time.Since(began) < time.Second; c.listen() {
			if !c.speak() {
				time.Sleep(10 * time.Millisecond) // the replica asks for the copy in a tick
				c.replica.Step(m.nodes["a"].replicator.now(), replication.Tick{})
			}
		}
		want, _ := m.nodes["a"].Table().Size()
		c.wantRecords(want)
	})
}

// While many clients have yet to confirm a round, the fan-out begins no other one. Then it sends all in one message.
func TestFanOutWaitsForConfirmationsOfCrowd(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}}, "a")
		var crowd []*socketClient
		exchange := func() {
			for _, c := range crowd {
				for c.listen(); c.speak(); {
					c.listen()
				}
			}
		}
		for range yieldEvery {
			crowd = append(crowd, newSocketClient(t, m, true))
		}
		exchange()
		time.Sleep(time.Second) // the fan-out comes to rest

		var writes sync.WaitGroup
		synctest.Wait()
		before := crowd[0].direct
		for i := range 10 {
			writes.Go(func() {
				if _, err := m.revoke("a", fmt.Sprint(i), AckDefault, 0); err != nil {
					t.Errorf("Write: %v", err)
				}
			})
			time.Sleep(10 * time.Millisecond) // the rate of the writes
		}
		synctest.Wait()
		if n := crowd[0].direct - before; n != 1 {
			t.Errorf("a client that has not confirmed has got %d messages, want 1", n)
		}

		exchange()
		time.Sleep(maxRoundWait) // the pause after a slow round
		exchange()
		crowd[0].wantRecords(10)
		writes.Wait()
	})
}
