package node

import (
	"context"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/revocation"
)

// inVirtualTime runs a test in a synctest bubble, where timers fire without a real wait. The bubble's clock begins at
// start. Its nodes need a runtimeClock or a fake one. A goroutine that waits for a mutex stops virtual time, and so
// does one that never blocks.
func inVirtualTime(t *testing.T, test func(*testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(start)) // virtual time
		test(t)
	})
}

// runtimeClock follows package time, in a synctest bubble and outside. clock.System cannot be used in a bubble: it
// would take virtual time for a suspension of the machine, and correct for that in the whole process.
type runtimeClock struct{ booted time.Time }

func newRuntimeClock() runtimeClock { return runtimeClock{time.Now().Add(-time.Hour)} }

func (runtimeClock) Now() time.Time { return time.Now() }

func (c runtimeClock) Mono() time.Duration { return time.Since(c.booted) }

// pipe is one end of a stream in memory.
type pipe struct {
	in     <-chan []byte
	out    chan<- []byte
	closed chan struct{}
	once   *sync.Once
}

func newPipe() (a, b *pipe) {
	ab, ba, closed, once := make(chan []byte, 16), make(chan []byte, 16), make(chan struct{}), new(sync.Once)
	return &pipe{ba, ab, closed, once}, &pipe{ab, ba, closed, once}
}

func (p *pipe) Send(b []byte) error {
	select {
	case <-p.closed: // the next select would choose at random while there is room
		return io.ErrClosedPipe
	default:
	}
	select {
	case p.out <- append([]byte{}, b...):
		return nil
	case <-p.closed:
		return io.ErrClosedPipe
	}
}

func (p *pipe) Receive() ([]byte, error) {
	select {
	case b := <-p.in:
		return b, nil
	case <-p.closed:
		return nil, io.EOF
	}
}

func (p *pipe) Close() { p.once.Do(func() { close(p.closed) }) }

// mesh is a cluster in one process.
type mesh struct {
	t     testing.TB
	names []string
	wrap  func(node, peer string, s Stream) Stream // nil: none
	// voting: the nodes agree on the voters by themselves; else all are.
	voting bool
	nodes  map[string]*Node
	stops  map[string]func()
	mu     sync.Mutex
	links  map[string]func()
	wg     sync.WaitGroup
}

func newMesh(t testing.TB, cfg Config, names ...string) *mesh {
	return newWrapped(t, cfg, nil, names...)
}

// newWrapped is newMesh with something around each end of each stream.
func newWrapped(t testing.TB, cfg Config, wrap func(node, peer string, s Stream) Stream, names ...string) *mesh {
	m := &mesh{t: t, names: names, wrap: wrap, nodes: map[string]*Node{}, stops: map[string]func(){}, links: map[string]func(){}}
	for _, name := range names {
		c := cfg
		c.Name, c.Cluster = name, &ClusterConfig{}
		if c.Durability == DurabilityDisk {
			c.Dir = t.TempDir()
		}
		m.start(name, c)
	}
	for i, a := range names {
		for _, b := range names[i+1:] {
			m.link(a, b)
		}
	}
	t.Cleanup(func() {
		for _, stop := range m.stops {
			stop()
		}
		m.wg.Wait()
	})
	return m
}

func (m *mesh) start(name string, c Config) {
	if _, test := m.t.(*testing.T); test && c.Clock == nil { // benchmarks measure the system's clock too
		c.Clock = newRuntimeClock()
	}
	n, err := New(c)
	if err != nil {
		m.t.Fatalf("New: %v", err)
	}
	ctx, cancel := context.WithCancel(m.t.Context())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	m.nodes[name] = n
	m.stops[name] = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			m.t.Error(err)
		}
		if err := n.Close(); err != nil {
			m.t.Errorf("Close: %v", err)
		}
	})
	if !m.voting {
		n.setVoters(replication.Voters{Number: 1, Hash: 7, Names: m.names}, true)
	}
	m.until("replayed", func() bool { return n.replayed.Load() })
}

func (m *mesh) link(a, b string) {
	p, q := newPipe()
	m.mu.Lock()
	m.links[a+b] = p.Close
	m.mu.Unlock()
	var x, y Stream = p, q
	if m.wrap != nil {
		x, y = m.wrap(a, b, x), m.wrap(b, a, y)
	}
	na, nb := m.nodes[a], m.nodes[b]
	m.wg.Go(func() { _ = na.Session(m.t.Context(), x, SessionPeer{Name: b, Dialed: true}) })
	m.wg.Go(func() { _ = nb.Session(m.t.Context(), y, SessionPeer{Name: a}) })
}

func (m *mesh) until(what string, ok func() bool) {
	m.t.Helper()
	deadline := time.Now().Add(20 * time.Second)
	for !ok() {
		if time.Now().After(deadline) {
			for name, n := range m.nodes {
				m.t.Logf("%s: ready %v, %+v, %+v", name, n.Ready(), n.Status().Replication, n.Peers())
			}
			m.t.Fatalf("never: %s", what)
		}
		time.Sleep(time.Millisecond) // between polls
	}
}

func (m *mesh) ready() {
	m.t.Helper()
	for _, name := range m.names {
		m.until(name+" is level", func() bool { return m.nodes[name].caughtUp.Load() })
	}
}

func claimsAt(t testing.TB, iat time.Time, jti string) *revocation.Claims {
	t.Helper()
	c, err := revocation.ParseClaims(fmt.Appendf(nil, `{"iss":"i","jti":%q,"iat":%d,"exp":%d}`, jti, iat.Unix(), iat.Add(time.Hour).Unix()))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}
	return c
}

// failingFS is a slow file system that refuses writes on demand, so many times, each when the gate is open. It is not durable.
type failingFS struct {
	fail atomic.Int32
	gate chan struct{}
}

func (f *failingFS) open(name string, flag int) (journal.File, error) {
	file, err := os.OpenFile(name, flag, 0o600)
	if err != nil {
		return nil, err
	}
	return failingFile{file, f}, nil
}

func (f *failingFS) Create(name string) (journal.File, error) {
	return f.open(name, os.O_RDWR|os.O_CREATE|os.O_EXCL)
}

func (f *failingFS) Open(name string, _ bool) (journal.File, error) { return f.open(name, os.O_RDWR) }

func (f *failingFS) ReadDir(name string) (names []string, err error) {
	list, err := os.ReadDir(name)
	for _, e := range list {
		names = append(names, e.Name())
	}
	return names, err
}

func (f *failingFS) Mkdir(name string) error { return os.Mkdir(name, 0o700) }

func (f *failingFS) Rename(from, to string) error { return os.Rename(from, to) }

func (f *failingFS) Remove(name string) error { return os.Remove(name) }

func (f *failingFS) SyncDir(string) error { return nil }

func (f *failingFS) Lock(name string, create bool) (journal.Lock, error) {
	if _, err := os.Stat(name); err != nil && !create {
		return nil, err
	}
	l, err := journal.LockFile(name)
	if err != nil {
		return nil, err
	}
	return l.(journal.Lock), nil
}

type failingFile struct {
	*os.File
	fs *failingFS
}

func (f failingFile) WriteAt(b []byte, at int64) (int, error) {
	if f.fs.fail.Load() > 0 && f.fs.fail.Add(-1) >= 0 {
		<-f.fs.gate
		return 0, errInjected
	}
	return f.File.WriteAt(b, at)
}

func (f failingFile) Sync() error {
	time.Sleep(5 * time.Millisecond) // so that there is always something new while it writes
	return nil
}

func (f failingFile) Linked() (bool, error) { return true, nil }

func (f failingFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}
