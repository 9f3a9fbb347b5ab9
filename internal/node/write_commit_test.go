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
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
)

// slowDiskCluster is a cluster of the nodes a and b in virtual time. The test can make the disk of a hang. b has no
// disk.
type slowDiskCluster struct {
	*mesh
	t   *testing.T
	fs  *hangingFS // the disk of a
	cfg Config     // the configuration of a
}

// withSlowDisk runs test as a subtest with a new slowDiskCluster, once that is ready.
func withSlowDisk(t *testing.T, name string, test func(*testing.T, *slowDiskCluster)) {
	t.Run(name, func(t *testing.T) {
		inVirtualTime(t, func(t *testing.T) {
			s := &slowDiskCluster{t: t, fs: &hangingFS{FS: journal.OS(), release: make(chan error)}}
			s.cfg = Config{Name: "a", Key: testKey, Dir: t.TempDir(), FS: s.fs, Cluster: &ClusterConfig{}}
			s.mesh = newMesh(t, Config{Key: testKey, Durability: DurabilityMemory}, "b")
			defer close(s.fs.release)

			s.names = []string{"a", "b"}
			s.start("a", s.cfg)
			s.nodes["b"].setVoters(s.nodes["a"].replicator.voters, true)
			s.link("a", "b")
			s.waitCaughtUp()
			s.waitUntil("a is ready", func() bool { return len(s.nodes["a"].Ready()) == 0 })

			test(t, s)
		})
	})
}

// startWrite starts a write at a, and returns once it has finished or is blocked. The channel receives the error of the
// call or of its request.
func (s *slowDiskCluster) startWrite(ctx context.Context, r revocation.Request, o WriteOptions) <-chan error {
	a := s.nodes["a"]
	result := make(chan error, 1)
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

// copyDisk returns a copy of a's data directory, as a crash at this moment would leave it.
func (s *slowDiskCluster) copyDisk() string {
	dir := s.t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(s.cfg.Dir)); err != nil {
		s.t.Fatalf("os.CopyFS: %v", err)
	}
	return dir
}

// replay returns a node that has read the journal in dir and has met no peer, so it knows only what is on that disk.
func (s *slowDiskCluster) replay(dir string) *Node {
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

// wantEverywhere fails the test unless a check of c has the given status on both nodes.
func (s *slowDiskCluster) wantEverywhere(c *revocation.Claims, want revocation.Status) {
	s.t.Helper()
	for name, n := range s.nodes {
		if got := n.Check(c).Status; got != want {
			s.t.Errorf("Check on %s = %s, want %s", name, got, want)
		}
	}
}

// A revocation is in force on all nodes while the disk still writes it. But no call returns before the disk has
// answered, not even a duplicate that the pending record covers.
func TestRevocationIsEnforcedBeforeButAcknowledgedAfterFsync(t *testing.T) {
	t.Parallel()
	for _, op := range []string{"write", "fsync"} {
		for _, result := range []error{nil, errInjected} {
			withSlowDisk(t, fmt.Sprint(op, " ends with ", result), func(t *testing.T, s *slowDiskCluster) {
				// Four calls write the same revocation while the disk hangs.
				s.fs.hangNext.Store(op)
				var calls []<-chan error
				for _, level := range []Ack{AckLocal, AckLocal, AckQuorum, AckAll} {
					o := WriteOptions{Ack: level, AckTimeout: 1} // 1 ns, which must not limit the wait for the disk
					calls = append(calls, s.startWrite(t.Context(), deny(t, "x"), o))
				}
				s.wantEverywhere(claimsAt(t, start, "x"), revocation.Revoked)
				time.Sleep(time.Second) // virtual time, in which a call that does not wait would return
				for i, call := range calls {
					if len(call) > 0 {
						t.Fatalf("call %d returned %v while the disk hangs, want it to wait", i, <-call)
					}
				}

				// The disk answers, and all calls get its result.
				s.fs.release <- result
				synctest.Wait()
				for i, call := range calls {
					if len(call) == 0 {
						t.Fatalf("call %d still waits after the disk has answered, want it to have returned", i)
					}
					err := <-call
					pending := errors.Is(err, journal.ErrDisk) && errors.Is(err, admission.ErrPending)
					if result == nil && err != nil {
						t.Errorf("call %d = %v, want no error", i, err)
					}
					if result != nil && !pending {
						t.Errorf("call %d = %v, want ErrDisk and ErrPending", i, err)
					}
				}

				// A retry succeeds at once, and then the record is on disk, even if the first attempt failed.
				began := time.Now()
				wantOutcome(t, "the retry", writeAs(t, s.nodes["a"], nil, deny(t, "x")), OutcomeCovered)
				if waited := time.Since(began); waited > 0 {
					t.Errorf("the retry waited %s for a timer, want no wait", waited)
				}
				if s.replay(s.copyDisk()).Check(claimsAt(t, start, "x")).Status != revocation.Revoked {
					t.Error("the revocation was acknowledged, but is not on disk")
				}
			})
		}
	}
}

// A node that crashes after it has sent a record, but before it has written it, gets the record back from its peer. A
// retry of the write then makes it durable.
func TestCrashedNodeGetsItsUnsyncedRecordBack(t *testing.T) {
	t.Parallel()
	// before is the number of records that a has stored before the one that it loses.
	for before := range 3 {
		withSlowDisk(t, fmt.Sprint(before, " writes before"), func(t *testing.T, s *slowDiskCluster) {
			for i := range before {
				mustWrite(t, s.nodes["a"], deny(t, fmt.Sprint(i)))
			}

			// Copy the disk while the write hangs.
			s.fs.hangNext.Store("write")
			s.startWrite(t.Context(), deny(t, "lost"), WriteOptions{})
			crashed := s.copyDisk()
			if s.replay(s.copyDisk()).Check(claimsAt(t, start, "lost")).Status == revocation.Revoked {
				t.Fatal("the copy of the disk has the record, but the test needs it to be lost")
			}
			s.fs.release <- nil
			s.stops["a"]()

			// Restart a from that copy.
			s.cfg.Dir = crashed
			s.start("a", s.cfg)
			s.link("a", "b")
			s.waitUntil("a has caught up", s.nodes["a"].available)
			s.wantEverywhere(claimsAt(t, start, "lost"), revocation.Revoked)

			// Once a retry is acknowledged, the record is on a's disk.
			if err := <-s.startWrite(t.Context(), deny(t, "lost"), WriteOptions{Ack: AckAll}); err != nil {
				t.Fatalf("Write(retry) = %v, want no error", err)
			}
			if s.replay(s.copyDisk()).Check(claimsAt(t, start, "lost")).Status != revocation.Revoked {
				t.Error("the revocation was acknowledged, but is not on disk")
			}
		})
	}
}

// After a restart, the version vector ends before the first of the node's own records that is missing on disk. A later
// record on disk proves nothing about the earlier ones, because their write may have failed.
func TestVersionVectorStopsAtGapInOwnRecords(t *testing.T) {
	t.Parallel()
	withSlowDisk(t, "crash before the backfill", func(t *testing.T, s *slowDiskCluster) {
		// The disk takes records 1 and 3, and refuses record 2.
		mustWrite(t, s.nodes["a"], deny(t, "1"))
		s.fs.hangNext.Store("write")
		s.startWrite(t.Context(), deny(t, "2"), WriteOptions{})
		behind := s.startWrite(t.Context(), deny(t, "3"), WriteOptions{})
		s.fs.release <- errInjected
		if err := <-behind; !errors.Is(err, journal.ErrDisk) {
			t.Errorf("Write(queued behind the failed one) = %v, want ErrDisk", err)
		}
		synctest.Wait()

		// A node that starts from this disk enforces 1 and 3, but claims to have only the records up to 1.
		n := s.replay(s.copyDisk())
		for jti, want := range map[string]bool{"1": true, "2": false, "3": true} {
			if got := n.Check(claimsAt(t, start, jti)).Status; (got == revocation.Revoked) != want {
				t.Fatalf("Check(%s) after the restart = %s, want revoked: %v", jti, got, want)
			}
		}
		if v := n.replicator.core.Vector(); len(v) != 1 || v[0].Number != 1 {
			t.Errorf("version vector after the restart = %v, want one origin at number 1", v)
		}
	})
}

// A write that relaxes a rule is in force on no node before it is durable. Once it is durable it takes effect, even if
// its caller has given up.
func TestRelaxingWritesWaitForTheDisk(t *testing.T) {
	t.Parallel()
	alice := match(t, "iss=i,sub=alice")
	tokenID := match(t, "iss=i,jti=1")
	block := revocation.Request{Action: revocation.Block, Match: alice}

	for name, c := range map[string]struct{ rule, relaxation revocation.Request }{
		"unblock":    {block, revocation.Request{Action: revocation.Unblock, Match: alice}},
		"withdrawal": {deny(t, "1"), revocation.Request{Action: revocation.Withdraw, Match: tokenID}},
	} {
		for _, result := range []error{nil, errInjected} {
			withSlowDisk(t, fmt.Sprint(name, ", the fsync ends with ", result), func(t *testing.T, s *slowDiskCluster) {
				mustWrite(t, s.nodes["a"], c.rule)
				time.Sleep(time.Second) // virtual time, so that the rule is replicated and is older than the relaxation
				// allRecords returns the contents of both tables as text, to detect any change.
				allRecords := func() string {
					var all []revocation.Record
					for _, name := range s.names {
						eachRecord(s.nodes[name], start.UnixMilli(), func(r revocation.Record, _ uint64) bool {
							all = append(all, r)
							return true
						})
					}
					return fmt.Sprint(all)
				}
				before := allRecords()

				// While the fsync hangs, nothing changes, and the caller gives up.
				s.fs.hangNext.Store("fsync")
				ctx, cancel := context.WithCancel(t.Context())
				call := s.startWrite(ctx, c.relaxation, WriteOptions{})
				if allRecords() != before {
					t.Error("the tables changed before the write was durable, want no change")
				}
				cancel()
				if err := <-call; !errors.Is(err, admission.ErrPending) {
					t.Errorf("Write(canceled) = %v, want ErrPending", err)
				}

				// The write takes effect only if the fsync succeeds.
				s.fs.release <- result
				synctest.Wait()
				if changed := allRecords() != before; changed != (result == nil) {
					t.Errorf("the tables changed after the fsync: %v, want %v", changed, result == nil)
				}
			})
		}
	}
}

// A write that is refused with ErrBusy, because the queue of the disk is full, takes effect on no node, not even later.
func TestBusyWriteHasNoEffect(t *testing.T) {
	t.Parallel()
	withSlowDisk(t, "a full queue", func(t *testing.T, s *slowDiskCluster) {
		// Fill the queue of the hanging disk.
		r := s.nodes["a"].replicator
		s.fs.hangNext.Store("write")
		s.startWrite(t.Context(), deny(t, "first"), WriteOptions{})
		r.mu.Lock()
		for len(r.backlog) == 0 {
			r.enqueue(newRecordBatch(new(replication.JournalWrite)))
		}
		r.mu.Unlock()

		// The next write is refused, and is still not in force when the disk has recovered.
		err := <-s.startWrite(t.Context(), deny(t, "refused"), WriteOptions{})
		if !errors.Is(err, ErrBusy) || errors.Is(err, admission.ErrPending) {
			t.Errorf("Write = %v, want ErrBusy without ErrPending", err)
		}

		s.fs.release <- nil
		synctest.Wait()
		s.wantEverywhere(claimsAt(t, start, "refused"), revocation.Active)
	})
}

// A client replica can download a filter of the table, which states up to which sequence numbers it is complete. Those
// numbers include only durable records. A crash could take the others back, and a client refuses a filter with lower
// numbers than its last one.
func TestFilterCoversOnlyDurableRecords(t *testing.T) {
	t.Parallel()
	withSlowDisk(t, "during an fsync", func(t *testing.T, s *slowDiskCluster) {
		// Record 1 is durable. Record 2 is in the table, but its fsync hangs.
		mustWrite(t, s.nodes["a"], deny(t, "durable"))
		s.fs.hangNext.Store("fsync")
		s.startWrite(t.Context(), deny(t, "sent"), WriteOptions{})

		f, err := s.nodes["a"].Filter(t.Context(), 0)
		if err != nil || len(f.Origins) != 1 || f.Origins[0].Number != 1 {
			t.Errorf("Filter = %+v, %v; want one origin at number 1", f, err)
		}
	})
}

// A slow block or unblock that has lost to an opposite one is rewritten only before its deadline, and soon after its
// arrival. Later its caller may have turned to another node, and a rewrite would undo what the caller did next.
func TestLateBlockOrUnblockIsNotRewritten(t *testing.T) {
	t.Parallel()
	block := revocation.Request{Action: revocation.Block, Match: match(t, "iss=i,sub=alice")}
	unblock := revocation.Request{Action: revocation.Unblock, Match: block.Match}
	for _, c := range []struct {
		name       string
		slow, next revocation.Request // slow hangs on a, while b takes next
		stall      time.Duration      // for how long; 0: a tenth of rewriteWindow
		late       bool               // the deadline of slow passes meanwhile
		err        error              // the result of slow
		want       revocation.Status  // alice's status in the end
	}{
		{
			name: "a late block loses to the unblock",
			slow: block, next: unblock, late: true, err: ErrSuperseded, want: revocation.Active,
		},
		{
			name: "a late unblock loses to the block",
			slow: unblock, next: block, late: true, err: ErrSuperseded, want: revocation.Revoked,
		},
		{
			name: "a block without a deadline loses to an unblock of a second later",
			slow: block, next: unblock, stall: time.Second, err: ErrSuperseded, want: revocation.Active,
		},
		{
			name: "an unblock without a deadline loses to a block of a second later",
			slow: unblock, next: block, stall: time.Second, err: ErrSuperseded, want: revocation.Revoked,
		},
		{
			name: "a block that has only just arrived is rewritten and wins",
			slow: block, next: unblock, late: false, err: nil, want: revocation.Revoked,
		},
	} {
		withSlowDisk(t, c.name, func(t *testing.T, s *slowDiskCluster) {
			// The slow call begins before its deadline, and hangs in the fsync. Meanwhile b takes the opposite call.
			var late atomic.Bool
			s.fs.hangNext.Store("fsync")
			call := s.startWrite(admission.WithLate(t.Context(), late.Load), c.slow, WriteOptions{})
			late.Store(c.late)
			time.Sleep(max(c.stall, rewriteWindow/10)) // virtual time, so that next gets a later timestamp
			local := WriteOptions{Ack: AckLocal}       // the disk of a cannot confirm it
			if _, _, err := s.nodes["b"].Write(t.Context(), []revocation.Request{c.next}, local); err != nil {
				t.Fatalf("Write: %v", err)
			}
			synctest.Wait()

			// The disk answers, and the slow call finds that it has lost.
			s.fs.release <- nil
			if err := <-call; !errors.Is(err, c.err) {
				t.Errorf("the slow Write = %v, want %v", err, c.err)
			}
			synctest.Wait()
			s.wantEverywhere(claimsWith(t, `"sub":"alice"`), c.want)
		})
	}
}

// A record whose predecessors were lost in a crash can never be acknowledged. So it must not cover a retry of its
// write, which would then wait in vain.
func TestRecordBehindGapCoversNothing(t *testing.T) {
	t.Parallel()
	withSlowDisk(t, "a retry", func(t *testing.T, s *slowDiskCluster) {
		a := s.nodes["a"]
		mustWrite(t, s.nodes["b"], deny(t, "before the gap"))
		synctest.Wait()

		// Put the revocation of x into a's table as record 5 of b's origin. a has only record 1 of that, so 2 to 4 are
		// a gap.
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

		// A write of x must make a new record. If it waited for record 5, it would time out.
		if err := <-s.startWrite(t.Context(), deny(t, "x"), WriteOptions{Ack: AckAll}); err != nil {
			t.Errorf("Write(the same revocation, AckAll) = %v, want no error", err)
		}
	})
}
