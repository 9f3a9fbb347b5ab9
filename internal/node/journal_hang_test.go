package node

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
)

// hangingFS is a file system in which one write or fsync can be made to hang.
type hangingFS struct {
	journal.FS
	hangNext atomic.Value // the kind of operation that hangs next, once: "write" or "fsync"
	release  chan error   // ends the hanging operation, with this error if it is not nil
}

func (h *hangingFS) Create(name string) (journal.File, error) {
	f, err := h.FS.Create(name)
	return hangingFile{f, h}, err
}

// wait blocks if op is the operation that must hang, and returns its result.
func (h *hangingFS) wait(op string) error {
	if h.hangNext.CompareAndSwap(op, "") {
		return <-h.release
	}
	return nil
}

// hangingFile is a file of a hangingFS.
type hangingFile struct {
	journal.File
	fs *hangingFS
}

func (f hangingFile) WriteAt(b []byte, at int64) (int, error) {
	if err := f.fs.wait("write"); err != nil {
		return 0, err
	}
	return f.File.WriteAt(b, at)
}

func (f hangingFile) Sync() error { return errors.Join(f.fs.wait("fsync"), f.File.Sync()) }

// While a write or fsync hangs, a node refuses writes and confirms none of its peer's, but goes on answering checks.
// When the operation ends, with or without an error, the node recovers and has lost nothing.
func TestHungDiskFailsWritesAndRecovers(t *testing.T) {
	t.Parallel()
	for _, op := range []string{"write", "fsync"} {
		for _, writer := range []string{"a", "b"} {
			for _, result := range []error{nil, errInjected} {
				t.Run(fmt.Sprintf("%s, written at %s, ends with %v", op, writer, result), func(t *testing.T) {
					inVirtualTime(t, func(t *testing.T) { testHungDisk(t, op, writer, result) })
				})
			}
		}
	}
}

// testHungDisk makes op hang on the disk of node a, while it stores a record written at the node writer. The operation
// later ends with result.
func testHungDisk(t *testing.T, op, writer string, result error) {
	// Start two linked voters: a, whose disk can be made to hang, and b, which has no disk.
	fs := &hangingFS{FS: journal.OS(), release: make(chan error)}
	cfg := Config{Name: "a", Key: testKey, Dir: t.TempDir(), FS: fs, Cluster: &ClusterConfig{}}
	m := newMesh(t, Config{Key: testKey, Durability: DurabilityMemory}, "b")
	defer close(fs.release)
	m.names = []string{"a", "b"}
	m.start("a", cfg)
	m.nodes["b"].setVoters(m.nodes["a"].replicator.voters, true)
	m.link("a", "b")
	a := m.nodes["a"]
	m.waitCaughtUp()
	m.waitUntil("a is ready", func() bool { return len(a.Ready()) == 0 })
	revokeAt := func(at, jti string) error {
		_, _, err := m.nodes[at].Write(t.Context(), []revocation.Request{deny(t, jti)}, WriteOptions{Ack: AckAll})
		return err
	}

	// The write that meets the hang fails: at a because of its disk, at b because a does not confirm it.
	fs.hangNext.Store(op)
	want := map[string]error{"a": journal.ErrDisk, "b": ErrAck}[writer]
	if err := revokeAt(writer, "waits"); !errors.Is(err, want) {
		t.Fatalf("Write(at %s, as the disk hangs) = %v, want %v", writer, err, want)
	}

	// A minute later the disk still hangs.
	time.Sleep(time.Minute) // virtual time
	if err := revokeAt("a", "refused"); !errors.Is(err, journal.ErrDisk) {
		t.Errorf("Write(at a, with a hung disk) = %v, want ErrDisk", err)
	}
	s := a.Status()
	if !strings.Contains(fmt.Sprint(s.WaitingFor), "hung") {
		t.Errorf("WaitingFor = %q, want \"hung\" in it", s.WaitingFor)
	}
	if s.Journal.Failed == nil {
		t.Error("Journal.Failed = nil, want an error")
	}
	if s.Journal.Failures != 1 {
		t.Errorf("Journal.Failures = %d, want 1", s.Journal.Failures)
	}
	if err := revokeAt("b", "meanwhile"); !errors.Is(err, ErrAck) {
		t.Errorf("Write(at b) = %v, want ErrAck: a must not confirm what is not on its disk", err)
	}
	wantStatus(t, a, claimsAt(t, start, "meanwhile"), revocation.Revoked)
	wantStatus(t, a, claimsAt(t, start, "other"), revocation.Active)

	// The operation ends, and both nodes take writes again.
	fs.release <- result
	m.waitUntil("a is ready again", func() bool { return len(a.Ready()) == 0 })
	if err := errors.Join(revokeAt("a", "after"), revokeAt("b", "last")); err != nil {
		t.Fatalf("Write(after the hang) = %v, want nil", err)
	}

	// After a restart a has every record, except that of the write that it refused.
	m.stops["a"]()
	m.start("a", cfg)
	for jti, want := range map[string]bool{
		"waits": true, "refused": false, "meanwhile": true, "after": true, "last": true,
	} {
		for name, n := range m.nodes {
			if got := n.Check(claimsAt(t, start, jti)).Status; (got == revocation.Revoked) != want {
				t.Errorf("Check(%s) at %s = %s, want revoked: %t", jti, name, got, want)
			}
		}
	}
}
