package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/revocation"
)

// slowWriter is a cluster in virtual time whose node a has a disk that the test can hold.
type slowWriter struct {
	*mesh
	t   *testing.T
	fs  *hangingFS
	cfg Config
}

func withSlowWriter(t *testing.T, name string, test func(*testing.T, *slowWriter)) {
	t.Run(name, func(t *testing.T) {
		inVirtualTime(t, func(t *testing.T) {
			s := &slowWriter{t: t, fs: &hangingFS{FS: journal.OS(), thaw: make(chan error)}}
			s.cfg = Config{Name: "a", Key: testKey, Dir: t.TempDir(), FS: s.fs, Cluster: &ClusterConfig{}}
			s.mesh = newMesh(t, Config{Key: testKey, Durability: DurabilityMemory}, "b")
			defer close(s.fs.thaw)
			s.names = []string{"a", "b"}
			s.start("a", s.cfg)
			s.nodes["b"].setVoters(s.nodes["a"].replicator.voters, true)
			s.link("a", "b")
			s.ready()
			s.until("a is ready", func() bool { return len(s.nodes["a"].Ready()) == 0 })
			test(t, s)
		})
	})
}

// begin starts a write at a, and returns when nothing more happens without the disk.
func (s *slowWriter) begin(ctx context.Context, r revocation.Request, o WriteOptions) <-chan error {
	a, result := s.nodes["a"], make(chan error, 1)
	go func() {
		results, _, err := a.Write(ctx, []revocation.Request{r}, o)
		if err == nil {
			err = results[0].Err
		}
		result <- err
	}()
	synctest.Wait()
	return result
}

// image returns the directory of a as a power loss would leave it now.
func (s *slowWriter) image() string {
	dir := s.t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(s.cfg.Dir)); err != nil {
		s.t.Fatalf("os.CopyFS: %v", err)
	}
	return dir
}

// replayed returns a node that has read dir and has met no peer.
func (s *slowWriter) replayed(dir string) *Node {
	n, err := New(Config{Name: "a", Dir: dir, Key: testKey, Clock: newRuntimeClock(), Cluster: &ClusterConfig{}})
	if err != nil {
		s.t.Fatalf("New: %v", err)
	}
	s.t.Cleanup(func() { _ = n.Close() })
	if err := n.start(s.t.Context()); err != nil {
		s.t.Fatalf("start: %v", err)
	}
	return n
}

func (s *slowWriter) wantEverywhere(c *revocation.Claims, want revocation.Status) {
	s.t.Helper()
	for name, n := range s.nodes {
		if got := n.Check(c).Status; got != want {
			s.t.Errorf("at %s: %s, want %s", name, got, want)
		}
	}
}

// A revocation is in force everywhere while the disk writes. No caller hears of it before, not even as "covered".
func TestEnforcedBeforeDurable(t *testing.T) {
	t.Parallel()
	for _, op := range []string{"write", "fsync"} {
		for _, result := range []error{nil, errInjected} {
			withSlowWriter(t, fmt.Sprint(op, " ends with ", result), func(t *testing.T, s *slowWriter) {
				s.fs.hangs.Store(op)
				var calls []<-chan error
				for _, level := range []Ack{AckLocal, AckLocal, AckQuorum, AckAll} {
					calls = append(calls, s.begin(t.Context(), deny(t, "x"), WriteOptions{Ack: level, AckTimeout: 1}))
				}
				s.wantEverywhere(claimsAt(t, start, "x"), revocation.Revoked)
				time.Sleep(time.Second) // virtual time
				for i, call := range calls {
					if len(call) > 0 {
						t.Fatalf("call %d has returned: %v", i, <-call)
					}
				}

				s.fs.thaw <- result
				synctest.Wait()
				for i, call := range calls {
					if len(call) == 0 {
						t.Fatalf("call %d still waits", i)
					}
					err := <-call
					pending := errors.Is(err, journal.ErrDisk) && errors.Is(err, admission.ErrPending)
					if result == nil && err != nil || result != nil && !pending {
						t.Errorf("call %d: %v", i, err)
					}
				}

				began := time.Now()
				wantDone(t, "the retry", as(t, s.nodes["a"], nil, deny(t, "x")), OutcomeCovered)
				if waited := time.Since(began); waited > 0 {
					t.Errorf("the retry has waited %s for a timer", waited)
				}
				if s.replayed(s.image()).Check(claimsAt(t, start, "x")).Status != revocation.Revoked {
					t.Error("acknowledged, but not on disk")
				}
			})
		}
	}
}

// A node that crashes between sending and writing gets its record back from a peer.
func TestCrashAfterSending(t *testing.T) {
	t.Parallel()
	for before := range 3 {
		withSlowWriter(t, fmt.Sprint(before, " writes before"), func(t *testing.T, s *slowWriter) {
			for i := range before {
				write(t, s.nodes["a"], deny(t, fmt.Sprint(i)))
			}
			s.fs.hangs.Store("write")
			s.begin(t.Context(), deny(t, "lost"), WriteOptions{})
			crashed := s.image()
			if s.replayed(s.image()).Check(claimsAt(t, start, "lost")).Status == revocation.Revoked {
				t.Fatal("the crash has lost nothing")
			}
			s.fs.thaw <- nil
			s.stops["a"]()

			s.cfg.Dir = crashed
			s.start("a", s.cfg)
			s.link("a", "b")
			s.until("a has caught up", s.nodes["a"].available)
			s.wantEverywhere(claimsAt(t, start, "lost"), revocation.Revoked)
			if err := <-s.begin(t.Context(), deny(t, "lost"), WriteOptions{Ack: AckAll}); err != nil {
				t.Fatal(err)
			}
			if s.replayed(s.image()).Check(claimsAt(t, start, "lost")).Status != revocation.Revoked {
				t.Error("acknowledged, but not on disk")
			}
		})
	}
}

// A record on disk says nothing about the earlier ones of its origin, because their write may have failed.
func TestGapInOwnRecords(t *testing.T) {
	t.Parallel()
	withSlowWriter(t, "crash before the backfill", func(t *testing.T, s *slowWriter) {
		write(t, s.nodes["a"], deny(t, "1"))
		s.fs.hangs.Store("write")
		s.begin(t.Context(), deny(t, "2"), WriteOptions{})
		behind := s.begin(t.Context(), deny(t, "3"), WriteOptions{})
		s.fs.thaw <- errInjected
		if err := <-behind; !errors.Is(err, journal.ErrDisk) {
			t.Errorf("the write behind the failed one: %v", err)
		}
		synctest.Wait()

		n := s.replayed(s.image())
		for jti, want := range map[string]bool{"1": true, "2": false, "3": true} {
			if got := n.Check(claimsAt(t, start, jti)).Status; (got == revocation.Revoked) != want {
				t.Fatalf("%s is %s on disk", jti, got)
			}
		}
		if v := n.replicator.core.Vector(); len(v) != 1 || v[0].Number != 1 {
			t.Errorf("the version vector after the restart is %v", v)
		}
	})
}

// What relaxes a rule is in force nowhere before it is durable, and then even if its caller has left.
func TestRelaxingWritesWaitForTheDisk(t *testing.T) {
	t.Parallel()
	alice, key := match(t, "iss=i,sub=alice"), match(t, "iss=i,jti=1")
	block := revocation.Request{Action: revocation.Block, Match: alice}
	brief := block
	brief.ExpiresAt = start.Add(time.Minute).UnixMilli()
	for name, c := range map[string]struct{ rule, relaxation revocation.Request }{
		"unblock":       {block, revocation.Request{Action: revocation.Unblock, Match: alice}},
		"shorter block": {block, brief},
		"withdrawal":    {deny(t, "1"), revocation.Request{Action: revocation.Withdraw, Match: key}},
	} {
		for _, result := range []error{nil, errInjected} {
			withSlowWriter(t, fmt.Sprint(name, ", the fsync ends with ", result), func(t *testing.T, s *slowWriter) {
				write(t, s.nodes["a"], c.rule)
				time.Sleep(time.Second) // virtual time
				held := func() string {
					var all []revocation.Record
					for _, name := range s.names {
						s.nodes[name].table.Range(revocation.Fingerprint{}, start.UnixMilli(),
							func(r revocation.Record, _ uint64) bool {
								all = append(all, r)
								return true
							})
					}
					return fmt.Sprint(all)
				}
				before := held()

				s.fs.hangs.Store("fsync")
				ctx, cancel := context.WithCancel(t.Context())
				call := s.begin(ctx, c.relaxation, WriteOptions{})
				if held() != before {
					t.Error("in force before it is durable")
				}
				cancel()
				if err := <-call; !errors.Is(err, admission.ErrPending) {
					t.Errorf("the caller that has left gets %v", err)
				}
				s.fs.thaw <- result
				synctest.Wait()
				if changed := held() != before; changed != (result == nil) {
					t.Errorf("in force afterwards: %v", changed)
				}
			})
		}
	}
}

// ErrBusy still means that nothing has happened.
func TestBusyWriteHasNoEffect(t *testing.T) {
	t.Parallel()
	withSlowWriter(t, "a full queue", func(t *testing.T, s *slowWriter) {
		r := s.nodes["a"].replicator
		s.fs.hangs.Store("write")
		s.begin(t.Context(), deny(t, "first"), WriteOptions{})
		r.mu.Lock()
		for len(r.backlog) == 0 {
			r.enqueue(newRecordBatch(new(replication.JournalWrite)))
		}
		r.mu.Unlock()

		err := <-s.begin(t.Context(), deny(t, "refused"), WriteOptions{})
		if !errors.Is(err, ErrBusy) || errors.Is(err, admission.ErrPending) {
			t.Errorf("got %v", err)
		}
		s.fs.thaw <- nil
		synctest.Wait()
		s.wantEverywhere(claimsAt(t, start, "refused"), revocation.Active)
	})
}

// A client refuses a filter that covers less than its last one, so a filter must not claim what a crash can take back.
func TestFilterCoversOnlyDurableRecords(t *testing.T) {
	t.Parallel()
	withSlowWriter(t, "during an fsync", func(t *testing.T, s *slowWriter) {
		write(t, s.nodes["a"], deny(t, "durable"))
		s.fs.hangs.Store("fsync")
		s.begin(t.Context(), deny(t, "sent"), WriteOptions{})

		f, err := s.nodes["a"].Filter(t.Context(), 0)
		if err != nil || len(f.Origins) != 1 || f.Origins[0].Number != 1 {
			t.Errorf("%+v, %v", f, err)
		}
	})
}

// A slow attempt whose caller has turned to another node must not undo what that caller did next.
func TestLateWriteIsNotRestamped(t *testing.T) {
	t.Parallel()
	block := revocation.Request{Action: revocation.Block, Match: match(t, "iss=i,sub=alice")}
	unblock := revocation.Request{Action: revocation.Unblock, Match: block.Match}
	for _, c := range []struct {
		name       string
		slow, next revocation.Request
		late       bool
		err        error
		want       revocation.Status
	}{
		{"a late block", block, unblock, true, ErrSuperseded, revocation.Active},
		{"a late unblock", unblock, block, true, ErrSuperseded, revocation.Revoked},
		{"a block whose caller waits", block, unblock, false, nil, revocation.Revoked},
	} {
		withSlowWriter(t, c.name, func(t *testing.T, s *slowWriter) {
			var late atomic.Bool
			s.fs.hangs.Store("fsync")
			call := s.begin(admission.WithLate(t.Context(), late.Load), c.slow, WriteOptions{})
			late.Store(c.late)
			time.Sleep(time.Second) // virtual time
			write(t, s.nodes["b"], c.next)
			synctest.Wait()

			s.fs.thaw <- nil
			if err := <-call; !errors.Is(err, c.err) {
				t.Errorf("got %v, want %v", err, c.err)
			}
			synctest.Wait()
			s.wantEverywhere(claims(t, `"sub":"alice"`), c.want)
		})
	}
}

// No node can confirm a record behind a gap that a crashed writer has left, so it must not cover a retry.
func TestRecordBehindGapCoversNothing(t *testing.T) {
	t.Parallel()
	withSlowWriter(t, "a retry", func(t *testing.T, s *slowWriter) {
		a := s.nodes["a"]
		write(t, s.nodes["b"], deny(t, "before the gap"))
		synctest.Wait()
		plan, err := a.plan(deny(t, "x"), nil, a.tick())
		if err != nil {
			t.Fatalf("plan: %v", err)
		}
		a.replicator.mu.Lock()
		dot := replication.MakeDot(a.replicator.core.Vector()[0].Index, 5)
		a.replicator.mu.Unlock()
		if _, err := a.table.Merge(a.table.Record(plan.Main()), uint64(dot), a.Now(), false); err != nil {
			t.Fatalf("Merge: %v", err)
		}

		if err := <-s.begin(t.Context(), deny(t, "x"), WriteOptions{Ack: AckAll}); err != nil {
			t.Error(err)
		}
	})
}
