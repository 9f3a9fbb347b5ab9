package apitest

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/node"
)

// Pipe is one end of a stream between two nodes in memory.
type Pipe struct {
	in     <-chan []byte
	out    chan<- []byte
	closed chan struct{}
	once   *sync.Once
}

// NewPipe returns both ends of a new stream.
func NewPipe() (a, b *Pipe) {
	ab := make(chan []byte, 16)
	ba := make(chan []byte, 16)
	closed := make(chan struct{})
	once := new(sync.Once)
	return &Pipe{ba, ab, closed, once}, &Pipe{ab, ba, closed, once}
}

func (p *Pipe) Send(b []byte) error {
	select {
	case p.out <- append([]byte{}, b...):
		return nil
	case <-p.closed:
		return io.ErrClosedPipe
	}
}

func (p *Pipe) Receive() ([]byte, error) {
	select {
	case b := <-p.in:
		return b, nil
	case <-p.closed:
		return nil, io.EOF
	}
}

func (p *Pipe) Close() { p.once.Do(func() { close(p.closed) }) }

// startPeer starts a second node, n2, and a session with it.
func (f *Fixture) startPeer(cfg node.Config) {
	f.Helper()
	cfg.Name = "n2"
	cfg.Cluster = &node.ClusterConfig{}
	other, err := node.New(cfg)
	if err != nil {
		f.Fatal(err)
	}

	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := other.Run(ctx); err != nil {
			f.Errorf("Run of node n2 = %v, want nil", err)
		}
	})

	// Connect the nodes only after n1 has formed a cluster by itself.
	Eventually(f, "n2 waits for n1", func() bool { return strings.Contains(fmt.Sprint(other.Ready()), "no other node is connected") })
	a, b := NewPipe()
	Eventually(f, "n1 is the only voter", func() bool {
		f.Clock.Advance(5 * time.Millisecond)
		return f.Node.Voters().Votes
	})

	running.Go(func() { _ = f.Node.Session(ctx, a, node.SessionPeer{Name: "n2", Dialed: true}) })
	running.Go(func() { _ = other.Session(ctx, b, node.SessionPeer{Name: "n1"}) })
	f.Cleanup(func() {
		cancel()
		running.Wait()
		if err := other.Close(); err != nil {
			f.Error(err)
		}
	})
}
