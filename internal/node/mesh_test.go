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
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/wait"
)

// inVirtualTime runs a test in a synctest bubble, where timers fire without a real wait. The bubble's clock begins at
// the tests' fixed start time. Nodes in the bubble need a runtimeClock or a fake clock. Virtual time stands still while
// a goroutine waits for a mutex, or runs without ever blocking.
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

// memoryStream is one end of a [Stream] in memory. Closing either end closes both.
type memoryStream struct {
	in     <-chan []byte
	out    chan<- []byte
	closed chan struct{}
	once   *sync.Once
}

// newStreamPair returns the two ends of a new stream.
func newStreamPair() (a, b *memoryStream) {
	ab, ba := make(chan []byte, 16), make(chan []byte, 16)
	closed := make(chan struct{})
	once := new(sync.Once)
	return &memoryStream{ba, ab, closed, once}, &memoryStream{ab, ba, closed, once}
}

func (p *memoryStream) Send(b []byte) error {
	select {
	case <-p.closed: // checked first, because the next select chooses at random while there is room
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

func (p *memoryStream) Receive() ([]byte, error) {
	select {
	case b := <-p.in:
		return b, nil
	case <-p.closed:
		return nil, io.EOF
	}
}

func (p *memoryStream) Close() { p.once.Do(func() { close(p.closed) }) }

// mesh is a cluster in one process, whose nodes are connected by streams in memory.
type mesh struct {
	t     testing.TB
	names []string
	wrap  func(node, peer string, s Stream) Stream // wraps each end of each stream; may be nil
	// voting is set if the nodes agree on the voters by consensus. Otherwise mesh.start declares every node in names a
	// voter.
	voting  bool
	nodes   map[string]*Node
	stops   map[string]func() // by name: stops and closes the node; may be called twice
	mu      sync.Mutex        // guards writes to cutLink
	cutLink map[string]func() // cuts a link; the key is the two names passed to link, such as "ab"
	wg      sync.WaitGroup    // the goroutines of the sessions
}

// newMesh starts a node with cfg for each name, and links every pair. The nodes stop when the test ends.
func newMesh(t testing.TB, cfg Config, names ...string) *mesh {
	return newWrappedMesh(t, cfg, nil, names...)
}

// newWrappedMesh is like newMesh, but passes each end of each stream through wrap.
func newWrappedMesh(t testing.TB, cfg Config, wrap func(node, peer string, s Stream) Stream, names ...string) *mesh {
	m := &mesh{
		t: t, names: names, wrap: wrap, nodes: map[string]*Node{}, stops: map[string]func(){},
		cutLink: map[string]func(){},
	}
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

// start runs a node, waits until it has read its journal, and adds it to the mesh without links.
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
			m.t.Errorf("Run: %v", err)
		}
		if err := n.Close(); err != nil {
			m.t.Errorf("Close: %v", err)
		}
	})

	if !m.voting {
		// The number and the hash are arbitrary, but nodes count for each other only if theirs are the same.
		n.setVoters(replication.Voters{Number: 1, Hash: 7, Names: m.names}, true)
	}
	m.waitUntil(name+" has read its journal", func() bool { return n.replayed.Load() })
}

// link opens a session between two nodes, as if a had dialed b.
func (m *mesh) link(a, b string) {
	p, q := newStreamPair()
	m.mu.Lock()
	m.cutLink[a+b] = p.Close
	m.mu.Unlock()

	var x, y Stream = p, q
	if m.wrap != nil {
		x, y = m.wrap(a, b, x), m.wrap(b, a, y)
	}
	na, nb := m.nodes[a], m.nodes[b]
	m.wg.Go(func() { _ = na.Session(m.t.Context(), x, SessionPeer{Name: b, Dialed: true}) })
	m.wg.Go(func() { _ = nb.Session(m.t.Context(), y, SessionPeer{Name: a}) })
}

// waitUntil polls ok until it is true. After 20 seconds it logs the state of all nodes and fails the test. what
// describes the awaited condition.
func (m *mesh) waitUntil(what string, ok func() bool) {
	m.t.Helper()
	err := wait.Poll(20*time.Second, time.Millisecond, func() error {
		if !ok() {
			return os.ErrDeadlineExceeded
		}
		return nil
	})
	if err != nil {
		for name, n := range m.nodes {
			m.t.Logf("%s: ready %v, %+v, %+v", name, n.Ready(), n.Status().Replication, n.Peers())
		}
		m.t.Fatalf("timed out waiting until %s", what)
	}
}

// waitCaughtUp waits until all nodes have caught up.
func (m *mesh) waitCaughtUp() {
	m.t.Helper()
	for _, name := range m.names {
		m.waitUntil(name+" has caught up", func() bool { return m.nodes[name].caughtUp.Load() })
	}
}

// claimsAt returns the claims of a token of the issuer "i" with the given id, which is issued at iat and lives an hour.
func claimsAt(t testing.TB, iat time.Time, jti string) *revocation.Claims {
	t.Helper()
	payload := fmt.Appendf(nil, `{"iss":"i","jti":%q,"iat":%d,"exp":%d}`, jti, iat.Unix(), iat.Add(time.Hour).Unix())
	c, err := revocation.ParseClaims(payload)
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}
	return c
}

// failingFS is a file system whose writes fail on demand. Its Sync is slow and makes nothing durable.
type failingFS struct {
	failuresLeft   atomic.Int32  // how many of the next writes fail with errInjected
	releaseFailure chan struct{} // a failing write blocks until the test closes this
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

// failingFile is a file of a failingFS.
type failingFile struct {
	*os.File
	fs *failingFS
}

func (f failingFile) WriteAt(b []byte, at int64) (int, error) {
	if f.fs.failuresLeft.Load() > 0 && f.fs.failuresLeft.Add(-1) >= 0 {
		<-f.fs.releaseFailure
		return 0, errInjected
	}
	return f.File.WriteAt(b, at)
}

func (f failingFile) Sync() error {
	time.Sleep(5 * time.Millisecond) // a slow fsync, so that new batches queue up behind each commit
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
