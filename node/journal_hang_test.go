package node

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/revocation"
)

// hangingFS lets one kind of operation wait for its result from thaw.
type hangingFS struct {
	journal.FS
	hangs atomic.Value // "write" or "fsync"
	thaw  chan error
}

func (h *hangingFS) Create(name string) (journal.File, error) {
	f, err := h.FS.Create(name)
	return hangingFile{f, h}, err
}

func (h *hangingFS) wait(op string) error {
	if h.hangs.CompareAndSwap(op, "") {
		return <-h.thaw
	}
	return nil
}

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

func TestDiskHangs(t *testing.T) {
	t.Parallel()
	for _, op := range []string{"write", "fsync"} {
		for _, writer := range []string{"a", "b"} {
			for _, result := range []error{nil, errInjected} {
				t.Run(fmt.Sprintf("%s, written at %s, ends with %v", op, writer, result), func(t *testing.T) {
					inVirtualTime(t, func(t *testing.T) { diskHangs(t, op, writer, result) })
				})
			}
		}
	}
}

// diskHangs lets an operation on the disk of a hang, for a record of writer, and then end with result.
func diskHangs(t *testing.T, op, writer string, result error) {
	fs := &hangingFS{FS: journal.OS(), thaw: make(chan error)}
	cfg := Config{Name: "a", Key: testKey, Dir: t.TempDir(), FS: fs, Cluster: &ClusterConfig{}}
	m := newMesh(t, Config{Key: testKey, Durability: DurabilityMemory}, "b")
	defer close(fs.thaw)
	m.names = []string{"a", "b"}
	m.start("a", cfg)
	m.nodes["b"].setVoters(m.nodes["a"].replicator.voters, true)
	m.link("a", "b")
	a := m.nodes["a"]
	m.ready()
	m.until("a is ready", func() bool { return len(a.Ready()) == 0 })
	put := func(at, jti string) error {
		_, _, err := m.nodes[at].Write(t.Context(), []revocation.Request{deny(t, jti)}, WriteOptions{Ack: AckAll})
		return err
	}

	fs.hangs.Store(op)
	want := map[string]error{"a": journal.ErrDisk, "b": ErrAck}[writer]
	if err := put(writer, "waits"); !errors.Is(err, want) {
		t.Fatalf("the write that waits: %v, want %v", err, want)
	}
	time.Sleep(time.Minute) // virtual time
	if err := put("a", "refused"); !errors.Is(err, journal.ErrDisk) {
		t.Errorf("a new write: %v", err)
	}
	s := a.Status()
	if !strings.Contains(fmt.Sprint(s.WaitingFor), "hung") || s.Journal.Failed == nil || s.Journal.Failures != 1 {
		t.Errorf("waits for %q; %+v", s.WaitingFor, s.Journal)
	}
	if err := put("b", "meanwhile"); !errors.Is(err, ErrAck) {
		t.Errorf("a has confirmed what is not on its disk: %v", err)
	}
	wantStatus(t, a, claimsAt(t, start, "meanwhile"), revocation.Revoked)
	wantStatus(t, a, claimsAt(t, start, "other"), revocation.Active)

	fs.thaw <- result
	m.until("a is ready again", func() bool { return len(a.Ready()) == 0 })
	if err := errors.Join(put("a", "after"), put("b", "last")); err != nil {
		t.Fatal(err)
	}

	m.stops["a"]()
	m.start("a", cfg)
	for jti, want := range map[string]bool{
		"waits": true, "refused": false, "meanwhile": true, "after": true, "last": true,
	} {
		for name, n := range m.nodes {
			if got := n.Check(claimsAt(t, start, jti)).Status; (got == revocation.Revoked) != want {
				t.Errorf("%s at %s: %s", jti, name, got)
			}
		}
	}
}
