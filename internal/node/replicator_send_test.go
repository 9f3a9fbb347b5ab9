package node

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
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
