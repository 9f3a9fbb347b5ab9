package journal_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/journal"
)

// The tests of this file run a history, a random sequence of operations, on a crashFS. Before steps that change the
// file system, they copy what a power loss or a kill could leave, recover a journal from the copy, and compare it with
// what was acknowledged. REVOKD_CRASH_FACTOR multiplies the number of histories.

// sentBatch describes a batch that the test has appended. If it sets a metadata key, the value is the batch's index.
type sentBatch struct {
	first, n  uint64 // it has n records, numbered from first
	key       string // the metadata key that it changes; empty: none
	deletes   bool   // it deletes the key
	acked     bool
	failed    bool
	deadlines []int64 // of each record
}

// model records what was sent to a journal and what it answered, and so what a recovery must find.
type model struct {
	mu          sync.Mutex
	batches     []*sentBatch
	batchOf     []int // the index in batches for each record number
	now         int64 // the latest time passed to Expire; records with earlier deadlines may be gone
	opened      bool  // the journal has started once, so its incarnation is known
	incarnation journal.Incarnation
}

// recoveredContent is the content of a recovered journal.
type recoveredContent struct {
	records []int             // how often each record number was replayed
	meta    map[string]uint64 // for each metadata key, the index of the batch that has set it
	hasKey  map[string]bool   // the metadata keys that exist
}

// read opens and replays a journal, and returns its content. It fails on data that was never written.
func (m *model) read(cfg journal.Config) (*journal.Journal, *recoveredContent, error) {
	j, err := journal.Open(cfg)
	if err != nil {
		return nil, nil, err
	}

	s := &recoveredContent{records: make([]int, len(m.batchOf)), meta: map[string]uint64{}, hasKey: map[string]bool{}}
	for _, key := range j.Keys("") {
		v, _ := j.Get(key)
		if len(v) < 8 {
			return j, nil, fmt.Errorf("a value that was never written: %q", v)
		}
		s.meta[key], s.hasKey[key] = binary.LittleEndian.Uint64(v), true
	}

	_, err = j.Replay(context.Background(), func(records []byte) error {
		for ; len(records) > 0; records = records[recordSize:] {
			n, ok := numberOf(records)
			if !ok || n >= uint64(len(m.batchOf)) {
				return fmt.Errorf("a record that was never written: %x", records[:recordSize])
			}
			b := m.batches[m.batchOf[n]]
			if deadlineOf(records) != b.deadlines[n-b.first] {
				return fmt.Errorf("a record with another deadline: %d", n)
			}
			s.records[n]++
		}
		return nil
	}, nil)
	return j, s, err
}

// check returns an error if the recovered content s breaks a promise of the package comment.
func (m *model) check(j *journal.Journal, s *recoveredContent) error {
	if m.opened && j.Incarnation() != m.incarnation {
		return fmt.Errorf("Incarnation() = %v, want %v", j.Incarnation(), m.incarnation)
	}

	// Find the newest batch of which anything was recovered.
	newest := -1
	for key, v := range s.meta {
		if v >= uint64(len(m.batches)) || m.batches[v].key != key || m.batches[v].deletes {
			return fmt.Errorf("metadata that was never written: %s=%d", key, v)
		}
		newest = max(newest, int(v))
	}
	for n, times := range s.records {
		if times > 0 {
			newest = max(newest, m.batchOf[n])
		}
	}

	// Acknowledged batches must be there, every batch must be atomic, and the log must have no holes.
	acked := map[string]int{}
	for i, b := range m.batches {
		if b.key != "" && b.acked {
			acked[b.key] = i
		}
		found, missing := 0, 0
		for n := range b.n {
			switch {
			case s.records[b.first+n] > 0:
				found++
			case b.deadlines[n] >= m.now:
				missing++
			}
		}
		switch {
		case b.acked && missing > 0:
			return fmt.Errorf("batch %d was acknowledged and %d of its %d records are lost", i, missing, b.n)
		case found > 0 && missing > 0:
			return fmt.Errorf("batch %d is there in part: %d of its %d records are missing", i, missing, b.n)
		case missing > 0 && newest >= i && !b.failed:
			return fmt.Errorf("batch %d is missing, and a later one, %d, is there", i, newest)
		}
	}

	// Each metadata key must have its last acknowledged value or a later one.
	for key, i := range acked {
		if s.hasKey[key] && s.meta[key] >= uint64(i) {
			continue
		}
		// The key may be missing only if that batch or a later one deletes it.
		ok := false
		for _, b := range m.batches[i:] {
			ok = ok || b.key == key && b.deletes && !s.hasKey[key]
		}
		if !ok {
			return fmt.Errorf("metadata %s=%d was acknowledged; found %d (%v)", key, i, s.meta[key], s.hasKey[key])
		}
	}
	return nil
}

// checkNothingLost returns an error if later lacks an unexpired record or a metadata value that s has.
func (m *model) checkNothingLost(s, later *recoveredContent) error {
	for n, times := range s.records {
		b := m.batches[m.batchOf[n]]
		if times > 0 && later.records[n] == 0 && b.deadlines[uint64(n)-b.first] >= m.now {
			return fmt.Errorf("record %d was replayed and is lost after another crash", n)
		}
	}
	for key, v := range s.meta {
		if !later.hasKey[key] || later.meta[key] != v {
			return fmt.Errorf("metadata %s=%d was read and is %d (%v) after another crash", key, v, later.meta[key],
				later.hasKey[key])
		}
	}
	return nil
}

// crashSimulation runs a history on a crashFS, and checks the recovery from crashes along the way.
type crashSimulation struct {
	t                 testing.TB
	cfg               journal.Config
	fs                *crashFS
	model             model
	rng               *rand.Rand // chooses the operations
	crashRNG          *rand.Rand // chooses what a crash loses
	expectErrors      bool       // I/O errors are injected, so operations may fail
	randomErrors      bool       // the history itself injects them, at random steps
	writeDuringExpire bool       // batches are written while Expire runs
	injectedErrors    int        // number of I/O errors injected so far
	crashEvery        int        // crashes are simulated before one step in this many
	nestedCrashEvery  int        // at one in this many of those steps, the recovery crashes too; 0: never

	// fs.mu guards these fields.
	steps, crashes int                         // numbers of file system steps and of simulated crashes so far
	firstViolation error                       // the first violation
	fault          func(op, name string) error // decides whether a step fails; nil: none does
}

func newCrashSimulation(t testing.TB, seed uint64) *crashSimulation {
	e := &crashSimulation{
		t: t, fs: newCrashFS(), rng: rand.New(rand.NewPCG(seed, 1)),
		crashRNG: rand.New(rand.NewPCG(seed, 2)), crashEvery: 1, nestedCrashEvery: 64,
	}
	e.model.now = 1_000_000
	e.cfg = config("/j", e.fs)
	e.cfg.SegmentBytes, e.cfg.SealAge = 1500, 10*time.Second
	e.cfg = e.cfg.WithReserve(800) // small enough that a segment preallocates twice
	e.fs.before = e.beforeStep
	return e
}

// beforeStep is the hook of e.fs, whose lock is held. It checks the crashes that are possible now, and may fail the
// step.
func (e *crashSimulation) beforeStep(op, name string) error {
	e.steps++
	if e.firstViolation == nil && e.steps%e.crashEvery == 0 {
		e.checkCrashes(e.fs, fmt.Sprintf("before step %d (%s %s)", e.steps, op, name),
			e.nestedCrashEvery > 0 && e.steps/e.crashEvery%e.nestedCrashEvery == 0)
	}
	if e.fault != nil {
		return e.fault(op, name)
	}
	return nil
}

// checkCrashes locks the model, and checks the recovery from every crash that is possible now. If deep is set, each
// recovery is crashed too. f.mu must be held.
func (e *crashSimulation) checkCrashes(f *crashFS, where string, deep bool) {
	e.model.mu.Lock()
	defer e.model.mu.Unlock()
	e.recoverAll(f, where, deep)
}

// recoverAll recovers from every crash that is possible now.
func (e *crashSimulation) recoverAll(f *crashFS, where string, deep bool) {
	crashes := f.possibleCrashes()
	for _, c := range crashes {
		e.recover(f.afterCrash(c, e.crashRNG), fmt.Sprintf("%s, %s", where, c), deep, e.crashRNG.IntN(4) == 0)
	}
	if len(crashes) > 1 { // with nothing unsynced, a kill leaves the same as a power loss
		e.recover(f.afterKill(), where+", killed", deep, true)
	}
}

// recover replays the journal in f and checks its content. If deep is set, it also crashes each step of that recovery.
// If again is set, it then simulates a power loss, which must lose nothing that the recovery has returned.
func (e *crashSimulation) recover(f *crashFS, where string, deep, again bool) {
	e.crashes++
	if e.firstViolation != nil {
		return
	}

	cfg := e.cfg
	cfg.FS = f
	if deep {
		// The recovery is interrupted as well.
		f.before = func(op, name string) error {
			e.recoverAll(f, fmt.Sprintf("%s, then while that is recovered before %s %s", where, op, name), false)
			return nil
		}
	}

	j, s, err := e.model.read(cfg)
	if err == nil {
		err = e.model.check(j, s)
	}
	if err == nil && deep {
		err = e.checkUsable(j)
	}
	if j != nil {
		_ = j.Close()
	}

	if err == nil && again {
		cfg.FS = f.afterCrash(crash{data: loseAll, names: loseAll}, e.crashRNG)
		var later *recoveredContent
		j, later, err = e.model.read(cfg)
		if err == nil {
			err = e.model.checkNothingLost(s, later)
		}
		if j != nil {
			_ = j.Close()
		}
		if err != nil {
			err = fmt.Errorf("after a recovery and a power loss: %w", err)
		}
	}

	if err != nil && e.firstViolation == nil {
		e.firstViolation = fmt.Errorf("%s: %w", where, err)
	}
}

// checkUsable checks that Append and Expire work on a recovered journal.
func (e *crashSimulation) checkUsable(j *journal.Journal) error {
	r := run(j)
	defer func() {
		r.stop()
		<-r.done
	}()
	if err := r.Append(context.Background(), &journal.Batch{}); err != nil {
		return fmt.Errorf("append after the recovery: %w", err)
	}
	if err := r.Expire(context.Background(), e.model.now); err != nil {
		return fmt.Errorf("expire after the recovery: %w", err)
	}
	return nil
}

// start recovers, checks and runs the journal in e.fs.
func (e *crashSimulation) start() (runningJournal, error) {
	j, s, err := e.model.read(e.cfg)
	if err == nil {
		if err = e.model.check(j, s); err != nil {
			e.recordViolation(err)
		}
	}
	if err != nil {
		if j != nil {
			_ = j.Close()
		}
		return runningJournal{}, fmt.Errorf("start: %w", err)
	}
	e.model.mu.Lock()
	e.model.opened, e.model.incarnation = true, j.Incarnation()
	e.model.mu.Unlock()
	return run(j), nil
}

// nextBatch returns a random batch, and adds it to the model.
func (e *crashSimulation) nextBatch() (*journal.Batch, *sentBatch) {
	m := &e.model
	m.mu.Lock()
	defer m.mu.Unlock()
	s := &sentBatch{first: uint64(len(m.batchOf)), n: uint64(e.rng.IntN(4))}
	if e.rng.IntN(20) == 0 {
		s.n = 60
	}

	b := &journal.Batch{}
	for n := range s.n {
		deadline := m.now + e.rng.Int64N(2*3600)
		switch e.rng.IntN(16) {
		case 0:
			deadline += 90 * 86400
		case 1:
			deadline += 1000 * 86400
		}
		s.deadlines = append(s.deadlines, deadline)
		b.Records = append(b.Records, record(s.first+n, deadline)...)
		m.batchOf = append(m.batchOf, len(m.batches))
	}

	if e.rng.IntN(3) == 0 {
		s.key, s.deletes = fmt.Sprint("key", e.rng.IntN(5)), e.rng.IntN(5) == 0
		var value []byte
		if !s.deletes {
			value = make([]byte, 8+e.rng.IntN(64))
			binary.LittleEndian.PutUint64(value, uint64(len(m.batches)))
		}
		b.Meta = []journal.Meta{{Key: s.key, Value: value}}
	}

	m.batches = append(m.batches, s)
	return b, s
}

// write appends a group of batches at once and waits for them.
func (e *crashSimulation) write(j runningJournal, group int) error {
	var wg sync.WaitGroup
	var failed error
	for range group {
		b, s := e.nextBatch()
		wg.Add(1)
		refused := j.AppendAsync(b, func(failure error) {
			e.model.mu.Lock()
			s.acked, s.failed = failure == nil, failure != nil
			if failure != nil {
				failed = failure
			}
			e.model.mu.Unlock()
			wg.Done()
		})
		if refused != nil {
			e.model.mu.Lock()
			s.failed, failed = true, refused
			e.model.mu.Unlock()
			wg.Done()
		}
	}
	wg.Wait()
	return failed
}

// runHistory runs random operations: single appends, groups of appends, Expire, and restarts after a shutdown or a
// kill.
func (e *crashSimulation) runHistory(operations int) {
	j, err := e.start()
	if err != nil && e.expectErrors {
		e.setFault(nil)
		j, err = e.start()
	}
	e.recordViolation(err)
	if err != nil {
		return
	}

	for done := 0; done < operations && e.violation() == nil; {
		if e.randomErrors && e.rng.IntN(12) == 0 {
			e.failSoon()
		}
		done++
		switch dice := e.rng.IntN(100); {
		case dice < 70:
			err = e.write(j, 1)
		case dice < 85:
			group := 2 + e.rng.IntN(6)
			err = e.write(j, group)
			done += group - 1
		case dice < 97:
			e.model.mu.Lock()
			e.model.now += e.rng.Int64N(400)
			now := e.model.now
			e.model.mu.Unlock()
			expired := make(chan error, 1)
			go func() { expired <- j.Expire(context.Background(), now) }()
			if !e.writeDuringExpire {
				err = <-expired
				break
			}
			err = e.write(j, 1+e.rng.IntN(4))
			err = errors.Join(err, e.write(j, 1), <-expired)
		default:
			err = nil
			j = e.restart(j, dice == 97)
		}
		if err == nil {
			continue
		}
		if !e.expectErrors {
			e.recordViolation(err)
			break
		}

		// Stop the injected errors. The journal recovers from a full disk by itself, and otherwise needs a restart.
		e.setFault(nil)
		if j.Err() != nil && !errors.Is(j.Err(), journal.ErrFull) {
			j = e.restart(j, e.rng.IntN(2) == 0)
		}
	}

	e.setFault(nil)
	if j.Journal != nil {
		j.stop()
		<-j.done
		_ = j.Close()
	}
	e.fs.mu.Lock()
	e.checkCrashes(e.fs, "at the end", e.nestedCrashEvery > 0)
	e.fs.mu.Unlock()
}

// restart shuts a journal down, or simulates a kill, and starts it again.
func (e *crashSimulation) restart(j runningJournal, kill bool) runningJournal {
	old := e.fs
	old.mu.Lock()
	if kill {
		e.fs = old.afterKill()
		e.fs.before, e.fs.skipSync = old.before, old.skipSync
		old.before = nil // ignore what the killed journal still does to the old file system
		e.cfg.FS = e.fs
	}
	old.mu.Unlock()

	j.stop()
	<-j.done
	_ = j.Close()
	j, err := e.start()
	if err != nil && e.expectErrors {
		e.setFault(nil)
		j, err = e.start()
	}
	e.recordViolation(err)
	return j
}

// recordViolation records err, which may be nil, unless there is an earlier violation.
func (e *crashSimulation) recordViolation(err error) {
	e.fs.mu.Lock()
	defer e.fs.mu.Unlock()
	if e.firstViolation == nil {
		e.firstViolation = err
	}
}

func (e *crashSimulation) violation() error {
	e.fs.mu.Lock()
	defer e.fs.mu.Unlock()
	return e.firstViolation
}

func (e *crashSimulation) setFault(fault func(op, name string) error) {
	e.fs.mu.Lock()
	defer e.fs.mu.Unlock()
	e.fault = fault
}

// failAt fails the given step with errno, and unless once is set all later steps too, until the fault is cleared. Steps
// that free space never fail with ENOSPC.
func (e *crashSimulation) failAt(step int, errno error, once bool) {
	e.setFault(func(op, _ string) error {
		due := e.steps == step || !once && e.steps > step
		freesSpace := op == "remove" || op == "truncate"
		if !due || freesSpace && errno == syscall.ENOSPC {
			return nil
		}
		e.injectedErrors++
		return errno
	})
}

// failSoon is like failAt with random arguments, for one of the next six steps.
func (e *crashSimulation) failSoon() {
	after := e.rng.IntN(6)
	errno := []error{syscall.EIO, syscall.ENOSPC}[e.rng.IntN(2)]
	once := e.rng.IntN(2) == 0
	e.setFault(func(op, _ string) error {
		after--
		freesSpace := op == "remove" || op == "truncate"
		if after >= 0 || freesSpace && errno == syscall.ENOSPC {
			return nil
		}
		if once {
			e.fault = nil
		}
		e.injectedErrors++
		return errno
	})
}

// crashFactor returns REVOKD_CRASH_FACTOR, or 1 if that is not set.
func crashFactor(t testing.TB) int {
	text := os.Getenv("REVOKD_CRASH_FACTOR")
	if text == "" {
		return 1
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		t.Fatal("REVOKD_CRASH_FACTOR: want a whole number from 1")
	}
	return n
}

// After a power loss or a kill during a random sequence of operations (a history), recovery finds every acknowledged
// batch, and no partial one. A third of the histories write during Expire, and another third suffer I/O errors.
func TestCrashLosesNoAcknowledgedBatch(t *testing.T) {
	for i := range 3 * crashFactor(t) {
		t.Run(fmt.Sprint("history", i), func(t *testing.T) {
			t.Parallel()
			e := newCrashSimulation(t, uint64(i))
			e.writeDuringExpire = i%3 == 1
			e.expectErrors = i%3 == 2
			e.randomErrors = e.expectErrors
			e.crashEvery = fullStride

			operations := sweepSize(t, 500, 2000)
			e.runHistory(operations)
			t.Logf("%d batches, %d records, %d steps, %d crashes, %d injected failures",
				len(e.model.batches), len(e.model.batchOf), e.steps, e.crashes, e.injectedErrors)
			if err := e.violation(); err != nil {
				t.Fatalf("recovery failed, want it to keep all acknowledged data: %v", err)
			}

			// Make sure that the history did enough to prove something.
			tooFewErrors := e.expectErrors && e.injectedErrors < operations/40
			if e.steps < operations || tooFewErrors {
				t.Errorf("the history had %d steps and %d I/O errors, want at least %d and, if injected, %d",
					e.steps, e.injectedErrors, operations, operations/40)
			}
		})
	}
}

// Wherever the creation of a journal is interrupted, the next start completes it durably.
func TestInterruptedCreationIsCompleted(t *testing.T) {
	fs := newCrashFS()
	checkEveryCrash(t, fs, func() error { return checkReplays(fs) }, func(crashed *crashFS, _ string) error {
		j := startForTest(t, config("/j", crashed))
		j.append(t, batch(record(1, anyDeadline)))
		return checkReplays(crashed.afterPowerLoss(), 1)
	})
}

// The simulation of TestCrashLosesNoAcknowledgedBatch is sensitive enough: it reports a violation if any one kind of
// fsync does nothing.
func TestCrashSimulationDetectsMissingFsync(t *testing.T) {
	in := func(dir string) func(string, string) bool {
		return func(_, name string) bool { return name == dir || strings.HasPrefix(name, dir+"/") }
	}
	for name, lies := range map[string]func(op, name string) bool{
		"no sync of segments":         func(op, name string) bool { return op == "sync" && in("/j/wal")(op, name) },
		"no sync of expiry files":     func(op, name string) bool { return op == "sync" && in("/j/exp")(op, name) },
		"no sync of FORMAT":           func(op, name string) bool { return op == "sync" && name == "/j/FORMAT.tmp" },
		"no sync of names in wal/":    func(op, name string) bool { return op == "syncdir" && name == "/j/wal" },
		"no sync of names in exp/":    func(op, name string) bool { return op == "syncdir" && name == "/j/exp" },
		"no sync of names in the dir": func(op, name string) bool { return op == "syncdir" && name == "/j" },
		"no sync of the dir's name":   func(op, name string) bool { return op == "syncdir" && name == "/" },
	} {
		expectViolation(t, name, func(e *crashSimulation) { e.fs.skipSync = lies })
	}
}

// expectViolation plants a bug and runs up to four histories. It fails unless one of them reports a violation.
func expectViolation(t *testing.T, name string, plantBug func(*crashSimulation)) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		for seed := range uint64(4) {
			e := newCrashSimulation(t, 100+seed)
			e.expectErrors, e.randomErrors = seed%2 == 0, seed%2 == 0
			plantBug(e)
			e.runHistory(2000)
			if err := e.violation(); err != nil {
				t.Logf("found after %d steps and %d crashes: %v", e.steps, e.crashes, err)
				return
			}
		}
		t.Error("four histories found no violation, want one")
	})
}
