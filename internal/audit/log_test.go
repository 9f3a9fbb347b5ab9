package audit

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/testkit/leaktest"
	"github.com/revokd/revokd/internal/testkit/modetest"
	"github.com/revokd/revokd/internal/testkit/sweep"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

var start = time.Date(2026, 1, 2, 3, 4, 5, 6000, time.UTC)

// event returns a typical event that is dated i seconds after start.
func event(i int) Event {
	return Event{
		Kind: "write", Time: start.Add(time.Duration(i) * time.Second), Method: "Revoke",
		Request: fmt.Sprintf("%016x", i), Who: "login", Role: "writer", From: "10.0.0.7:1234",
		Target: "match", Match: [16]byte(bytes.Repeat([]byte{15}, 16)), Claims: []string{"iss", "jti"}, Rule: "deny",
		Reason: "logout", Comment: "ticket \"7\"\n\u2028",
		Outcome: "revoked", Durability: "disk", Ack: "local", Confirmed: []string{"n1"}, Expires: start.Unix(),
	}
}

// runningLog is a Log whose Run method runs in a goroutine.
type runningLog struct {
	*Log
	stop context.CancelFunc
	done chan error
}

func openAndRun(t testing.TB, cfg Config) *runningLog {
	t.Helper()
	l, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return runLog(l)
}

func runLog(l *Log) *runningLog {
	ctx, cancel := context.WithCancel(context.Background())
	r := &runningLog{Log: l, stop: cancel, done: make(chan error, 1)}
	go func() { r.done <- l.Run(ctx) }()
	return r
}

func (r *runningLog) shutDown(t testing.TB) {
	t.Helper()
	r.stop()
	if err := <-r.done; err != nil {
		t.Errorf("Run() = %v, want nil", err)
	}
}

// appendEvents appends event(from) to event(to-1), one call each.
func (r *runningLog) appendEvents(t testing.TB, from, to int) {
	t.Helper()
	for i := from; i < to; i++ {
		if err := r.Append(context.Background(), event(i)); err != nil {
			t.Fatal(err)
		}
	}
}

func verifyDir(t testing.TB, dir string, keys []Key, anchor *Head) Report {
	t.Helper()
	files, err := Files([]string{dir})
	if err != nil {
		t.Fatal(err)
	}
	r, err := Verify(t.Context(), files, keys, anchor)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// verifyFS is Verify for the directory "d" of a memFS.
func verifyFS(t testing.TB, m *memFS) Report {
	t.Helper()
	v := newVerifier(nil, nil)
	names, err := (&Log{cfg: Config{FS: m, Dir: "d"}}).fileNames()
	if err != nil {
		t.Fatal(err)
	}
	for i, name := range names {
		if err := v.verifyFile(t.Context(), name, bytes.NewReader(m.files["d/"+name].data),
			i == len(names)-1); err != nil {
			t.Fatal(err)
		}
		if v.report.Break != nil {
			return v.report
		}
	}
	v.verifyEnd()
	return v.report
}

// Each event becomes one line of JSON with all its fields. Special characters are escaped, and long lists are
// truncated.
func TestAppendWritesJSONLines(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "audit")
	l := openAndRun(t, Config{Dir: dir, Node: "n1"})
	e := event(1)
	e.Values = []byte(`{"iss":"i"}`)
	e.Item, e.Count = 3, 4
	if err := l.Append(t.Context(), e,
		Event{
			Kind: "write", Time: start, Comment: "\x00\xff\u0085é\U0001f600" + strings.Repeat("a", 2*maxFieldBytes),
			Claims: slices.Repeat([]string{"x"}, 100),
		}); err != nil {
		t.Fatal(err)
	}
	l.shutDown(t)

	// The file is private, and has a begin line and the two events.
	path := filepath.Join(dir, "audit-0000000000000001.jsonl")
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(path); err != nil || !modetest.Has(info, 0o600) {
		t.Errorf("Stat(audit file) = %v, %v; want mode 0600", info.Mode(), err)
	}
	var got []map[string]any
	for text := range strings.Lines(string(text)) {
		var m map[string]any
		if err := json.Unmarshal([]byte(text), &m); err != nil {
			t.Fatalf("Unmarshal(%s) = %v, want valid JSON", text, err)
		}
		got = append(got, m)
	}
	if len(got) != 3 {
		t.Fatalf("the file has %d lines, want 3", len(got))
	}

	// Line 2 has all fields of the first event. Its hash is left to Verify, below.
	want := map[string]any{
		"n": 2.0, "event": "write", "time": "2026-01-02T03:04:06.000006Z", "method": "Revoke",
		"request": "0000000000000001", "item": 3.0, "who": "login", "role": "writer",
		"from": "10.0.0.7:1234", "target": "match", "match": strings.Repeat("0f", 16), "claims": []any{"iss", "jti"},
		"values": map[string]any{"iss": "i"}, "rule": "deny",
		"reason": "logout", "comment": "ticket \"7\"\n\u2028", "outcome": "revoked", "durability": "disk",
		"ack": "local", "confirmed": []any{"n1"}, "expires": "2026-01-02T03:04:05Z",
		"count": 4.0, "hash": got[1]["hash"],
	}
	if fmt.Sprint(got[1]) != fmt.Sprint(want) {
		t.Errorf("line 2 = %v\nwant %v", got[1], want)
	}

	// In line 3, the special characters have survived, and the list of 100 claims is truncated.
	if c := got[2]["comment"].(string); !strings.HasPrefix(c, "\x00\ufffd\u0085é\U0001f600aaa") ||
		len(got[2]["claims"].([]any)) != maxListItems {
		t.Errorf("line 3 has comment %.40q and claims %v, want U+FFFD for the invalid byte and %d claims",
			c, got[2]["claims"], maxListItems)
	}

	// The hashes of the three lines form a valid chain.
	if r := verifyDir(t, dir, nil, nil); !r.Whole() || r.Lines != 3 || r.Last.N != 3 || fmt.Sprint(r.Nodes) != "[n1]" {
		t.Errorf("Verify() = %+v, want an intact chain of 3 lines from n1", r)
	}
}

// The hash chain stays intact across restarts and rotations, with concurrent writers. Verify can check all of it, a
// part of it, and whether it contains a given line.
func TestChainContinuesAcrossRestartsAndFiles(t *testing.T) {
	const runs, writers, eventsPerWriter = 3, 8, 50
	dir := t.TempDir()
	var heads []Head
	for range runs {
		l := openAndRun(t, Config{Dir: dir, FileBytes: MinFileBytes})
		var wg sync.WaitGroup
		for w := range writers {
			wg.Go(func() { l.appendEvents(t, w*eventsPerWriter, (w+1)*eventsPerWriter) })
		}
		wg.Wait()
		heads = append(heads, l.Stats().Head)
		l.shutDown(t)
	}

	// The small FileBytes has forced several rotations. Each file has one "begin" line besides the events.
	files, err := Files([]string{dir})
	if err != nil || len(files) < 5 {
		t.Fatalf("Files() = %d files, %v; want at least 5", len(files), err)
	}
	r := verifyDir(t, dir, nil, &heads[0])
	wantLines := uint64(runs*writers*eventsPerWriter + len(files))
	if !r.Whole() || r.Lines != wantLines || r.Last != heads[runs-1] || r.First.N != 1 {
		t.Errorf("Verify() = %+v, want an intact chain of %d lines that ends at %v", r, wantLines, heads[runs-1])
	}

	// Verify reports a saved head (a line number and hash) that the chain does not contain.
	other := heads[1]
	other.Hash[0]++
	if r := verifyDir(t, dir, nil, &other); r.Whole() || r.Missing == nil {
		t.Errorf("Verify(wrong anchor) = %+v, want Missing", r)
	}

	// Some files can be verified without the others, and may be named in any order.
	if r, err := Verify(t.Context(), files[2:4], nil, nil); err != nil || !r.Whole() || r.First.N < 100 {
		t.Errorf("Verify(third and fourth file) = %+v, %v; want an intact chain from line 100 or later", r, err)
	}
	if again, err := Files([]string{files[3], files[1], dir}); err != nil || !slices.Equal(again, files) {
		t.Errorf("Files(two files and their directory) = %v, %v; want %v", again, err, files)
	}
}

// A new file begins after FileAge, and only the newest Config.Files are kept.
func TestRotationByAgeKeepsNewestFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemFS()
		clk := clocktest.New(start)
		l := openAndRun(t, Config{Dir: "d", FS: m, Clock: clk, FileAge: time.Hour, Files: 2})
		for i := range 4 {
			l.appendEvents(t, i, i+1)
			clk.Advance(time.Hour)
			time.Sleep(2 * time.Second) // virtual time: the log checks the file's age once a second
		}

		st := l.Stats()
		l.shutDown(t)
		if st.Files != 2 || len(m.files) != 2 {
			t.Errorf("Stats().Files = %d with %d files on disk, want 2 and 2", st.Files, len(m.files))
		}
		// Four rotations make five files. The three removed ones had two lines each: "begin" and one event.
		if r := verifyFS(t, m); !r.Whole() || r.First.N != 7 {
			t.Errorf("Verify() = %+v, want an intact chain from line 7, where the fourth file begins", r)
		}
	})
}

// Open needs a directory, and refuses sizes, ages and numbers of files that are out of range.
func TestOpenRefusesInvalidConfig(t *testing.T) {
	for _, c := range []Config{
		{},
		{Dir: "d", FileBytes: MinFileBytes - 1},
		{Dir: "d", FileBytes: MaxFileBytes + 1},
		{Dir: "d", FileAge: time.Second},
		{Dir: "d", FileAge: 400 * 24 * time.Hour},
		{Dir: "d", Files: 1},
		{Dir: "d", Files: MaxFiles + 1},
	} {
		if _, err := Open(c); !errors.Is(err, ErrInvalid) {
			t.Errorf("Open(%+v) = %v, want ErrInvalid", c, err)
		}
	}
}

// A directory has only one open Log, and a closed Log takes no lines.
func TestSecondOpenAndAppendAfterCloseFail(t *testing.T) {
	dir := t.TempDir()
	l, err := Open(Config{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Open(Config{Dir: dir}); !errors.Is(err, journal.ErrLocked) {
		t.Errorf("second Open() = %v, want ErrLocked", err)
	}

	if err := l.Close(); err != nil {
		t.Errorf("Close() = %v, want nil", err)
	}
	if err := l.Append(t.Context(), event(1)); !errors.Is(err, ErrClosed) {
		t.Errorf("Append after Close = %v, want ErrClosed", err)
	}
}

// With an HMAC key, each change of the key starts a new file, and Verify needs every key that the chain has used. The
// test also checks that malformed keys are refused, and that printing a key does not reveal it.
func TestKeyedChainNeedsAllItsKeys(t *testing.T) {
	key := func(c string) Key {
		k, err := ParseKey(strings.Repeat(c, 32) + "\n")
		if err != nil {
			t.Fatal(err)
		}
		return k
	}
	a, b := key("0a"), key("0b")

	// Four runs with one event each make three files, because the third run keeps the key. With the "begin" line of
	// each file, that is 7 lines.
	dir := t.TempDir()
	for i, k := range []Key{{}, a, a, b} {
		l := openAndRun(t, Config{Dir: dir, Key: k})
		l.appendEvents(t, i, i+1)
		l.shutDown(t)
	}

	if r := verifyDir(t, dir, []Key{a, b}, nil); !r.Whole() || r.Files != 3 || r.Lines != 7 {
		t.Errorf("Verify(both keys) = %+v, want an intact chain of 3 files and 7 lines", r)
	}
	for _, keys := range [][]Key{nil, {a}, {b}} {
		if r := verifyDir(t, dir, keys, nil); r.Whole() || !strings.Contains(r.Break.Reason, "which is missing here") {
			t.Errorf("Verify(keys %v) = %+v, want a break because of a missing key", keys, r)
		}
	}

	// A key must be hex of a sensible length.
	for _, text := range []string{
		"", "0a", strings.Repeat("0", 62), strings.Repeat("zz", 32), strings.Repeat("0a", 2000),
	} {
		if _, err := ParseKey(text); !errors.Is(err, ErrInvalid) {
			t.Errorf("ParseKey(%.10q) = %v, want ErrInvalid", text, err)
		}
	}

	// Printing a key does not reveal it. Key a consists of newlines (0x0a).
	if s := fmt.Sprintf("%v %+v %#v %s", a, a, a, a); strings.Contains(s, "\n\n") ||
		strings.Contains(s, strings.Repeat("\x0a", 4)) {
		t.Errorf("a formatted Key = %q, want it without the secret", s)
	}
}

// After a crash at any disk operation, the log opens again and its chain is intact. Unless the power has failed too, it
// has every acknowledged line.
func TestChainSurvivesCrashAtAnyOperation(t *testing.T) {
	t.Parallel()

	// The workload appends batches of events, and returns how many events were acknowledged before the crash.
	const batches, eventsPerBatch = 25, 7
	workload := func(m *memFS) (acked int) {
		defer func() { m.mu.Lock(); m.crashed = true; m.mu.Unlock() }()
		l, err := Open(Config{Dir: "d", FS: m, FileBytes: MinFileBytes, Files: 3, Clock: clocktest.New(start)})
		if err != nil {
			return 0
		}
		r := runLog(l)
		defer func() { r.stop(); <-r.done }()
		for i := range batches {
			e := event(i)
			e.Comment = strings.Repeat("c", 1000) // large enough to cause rotations
			var es []Event
			for range eventsPerBatch {
				es = append(es, e)
			}
			if r.Append(context.Background(), es...) != nil {
				return acked
			}
			acked += len(es)
		}
		return acked
	}

	// Count the disk operations of a run without a crash.
	whole := newMemFS()
	whole.opsUntilCrash = -1
	if n := workload(whole); n != batches*eventsPerBatch {
		t.Fatalf("without a crash %d lines were acknowledged, want %d", n, batches*eventsPerBatch)
	}
	ops := whole.ops
	if ops < batches {
		t.Fatalf("the workload made %d disk operations, want at least %d", ops, batches)
	}

	// Crash at each operation, with none, half or all of its write done, with and without a power failure.
	tornLines := 0
	for at := 1; at <= ops; at++ {
		for part := range 3 {
			for i, powerLoss := range []bool{false, true} {
				// Unless a full sweep is requested, try only one of the six combinations at each operation.
				if !sweep.Full(t) && at%6 != 2*part+i {
					continue
				}
				m := newMemFS()
				m.opsUntilCrash, m.writtenHalves = at, part
				acked := workload(m)
				m = m.reboot(powerLoss)

				// Restart twice: the second start reads what the first has written about the crash.
				for again := range 2 {
					l, err := Open(Config{
						Dir: "d", FS: m, FileBytes: MinFileBytes, Files: 3, Clock: clocktest.New(start),
					})
					if err != nil {
						t.Fatalf("crash at %d, part %d, power %t: Open() = %v, want nil", at, part, powerLoss, err)
					}
					n := l.Stats().Head.N
					r := runLog(l)
					r.appendEvents(t, 0, 1)
					r.shutDown(t)
					report := verifyFS(t, m)
					if !report.Whole() || report.Open != 0 {
						t.Fatalf("crash at %d, part %d, power %t: Verify() = %+v, want an intact chain",
							at, part, powerLoss, report)
					}
					if again == 0 && !powerLoss && n < uint64(acked) {
						t.Fatalf("crash at %d: the log has %d lines, want at least %d", at, n, acked)
					}
					tornLines += len(report.Torn)
				}
			}
		}
	}
	if tornLines == 0 {
		t.Error("no crash left a torn line, want at least one for the test to be meaningful")
	}
}

// Append fails on a full disk. When there is room again, the chain continues and states how many lines were lost.
func TestFullDiskLosesLinesAndRecordsTheirNumber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemFS()
		var log bytes.Buffer
		l := openAndRun(t,
			Config{Dir: "d", FS: m, Clock: clocktest.New(start), Logger: hclog.New(&hclog.LoggerOptions{Output: &log})})
		l.appendEvents(t, 0, 3)

		// The disk fills up in the middle of a line.
		m.withLock(func() { m.freeBytes = 100 })
		for range 2 {
			if err := l.Append(t.Context(), event(4), event(5)); !errors.Is(err, ErrFailed) ||
				!errors.Is(err, syscall.ENOSPC) {
				t.Fatalf("Append on a full disk = %v, want ErrFailed and ENOSPC", err)
			}
		}
		if st := l.Stats(); !st.Failed || st.Lost != 4 || !errors.Is(l.Failed(), ErrFailed) {
			t.Errorf("Stats() = %+v and Failed() = %v, want 4 lost lines and ErrFailed", st, l.Failed())
		}

		time.Sleep(time.Minute)                 // virtual time, in which the log retries once a second
		m.withLock(func() { m.freeBytes = -1 }) // unlimited space again
		time.Sleep(2 * time.Second)             // past the next retry
		if err := l.Failed(); err != nil {
			t.Errorf("Failed() with room on the disk = %v, want nil", err)
		}
		l.appendEvents(t, 6, 8)
		l.shutDown(t)

		// The file has 8 valid lines: "begin", three events, a "torn" line that describes the partial write, a "lost"
		// line that counts the four failed events, and two more events.
		r := verifyFS(t, m)
		if !r.Whole() || r.Lost != 4 || len(r.Torn) != 1 || r.Lines != 1+3+1+1+2 {
			t.Errorf("Verify() = %+v, want an intact chain of 8 lines, with 4 lost and 1 torn", r)
		}

		// The minute of retries has not flooded the process's log.
		if n := bytes.Count(log.Bytes(), []byte("\n")); n > 5 {
			t.Errorf("the logger got %d lines, want at most 5 and not one for each retry:\n%s", n, &log)
		}
	})
}

// With FailOpen a log opens on a full disk, as failed, whether or not it has files. It continues when there is room. A
// directory that another process uses is still refused.
func TestFailOpenStartsOnAFullDisk(t *testing.T) {
	for _, ranBefore := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			m := newMemFS()
			cfg := Config{Dir: "d", FS: m, Clock: clocktest.New(start)}
			m.withLock(func() { m.freeBytes = 0 })
			if ranBefore {
				m.withLock(func() { m.freeBytes = -1 })
				l := openAndRun(t, cfg)
				m.withLock(func() { m.freeBytes = 100 })
				_ = l.Append(t.Context(), event(1)) // leaves a torn line, which the next start must describe
				l.shutDown(t)
			}
			if _, err := Open(cfg); !errors.Is(err, syscall.ENOSPC) {
				t.Fatalf("Open without FailOpen = %v, want ENOSPC", err)
			}

			cfg.FailOpen = true
			l := openAndRun(t, cfg)
			if err := l.Append(t.Context(), event(2)); !errors.Is(err, ErrFailed) || !l.Stats().Failed {
				t.Errorf("Append = %v with the stats %+v, want ErrFailed", err, l.Stats())
			}

			m.withLock(func() { m.freeBytes = -1 })
			time.Sleep(2 * time.Second) // virtual time, past the next retry
			l.appendEvents(t, 3, 5)
			l.shutDown(t)
			if r := verifyFS(t, m); !r.Whole() || r.Lost != 1 {
				t.Errorf("Verify() = %+v, want an intact chain with 1 lost line", r)
			}
		})
	}

	cfg := Config{Dir: t.TempDir(), FailOpen: true}
	defer openAndRun(t, cfg).shutDown(t)
	if _, err := Open(cfg); !errors.Is(err, journal.ErrLocked) {
		t.Errorf("a second Open = %v, want ErrLocked", err)
	}
}

// After a failed fsync the file is not written again, and the chain continues in a new one.
func TestFailedSyncStartsNewFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemFS()
		l := openAndRun(t, Config{Dir: "d", FS: m, Clock: clocktest.New(start)})
		l.appendEvents(t, 0, 3)

		m.withLock(func() { m.syncErr = syscall.EIO })
		time.Sleep(1500 * time.Millisecond) // virtual time: past the failing fsync
		time.Sleep(2 * time.Second)         // past the retry, which starts a new file
		l.appendEvents(t, 3, 5)
		l.shutDown(t)

		if r := verifyFS(t, m); !r.Whole() || r.Files != 2 || r.Lines != 2+5 {
			t.Errorf("Verify() = %+v, want an intact chain of 2 files, with 2 begin lines and 5 events", r)
		}
	})
}

func (m *memFS) withLock(fn func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	fn()
}

// Append does not add to a full queue. If its context ends before there is room, its lines are counted as lost.
func TestQueueIsBounded(t *testing.T) {
	t.Parallel()
	m := newMemFS()
	l, err := Open(Config{Dir: "d", FS: m, Clock: clocktest.New(start)})
	if err != nil {
		t.Fatal(err)
	}

	// The writer is not running yet, so 20 batches of over 1 MB overflow the queue.
	big := event(1)
	big.Comment = strings.Repeat("c", maxFieldBytes)
	many := slices.Repeat([]Event{big}, 1000)
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	for range 20 {
		if err := l.Append(gone, many...); !errors.Is(err, context.Canceled) {
			t.Fatalf("Append with a canceled context = %v, want context.Canceled", err)
		}
	}
	st := l.Stats()
	// The last accepted batch, which is under 2 MiB, may exceed the limit.
	if st.QueueBytes > maxQueueBytes+2<<20 || st.Lost == 0 {
		t.Errorf("Stats() = %+v, want lost lines and at most %d queued bytes", st, maxQueueBytes+2<<20)
	}

	// With one more batch, there are 21 batches of 1000 events. Each event ends up written or counted as lost. The log
	// adds two lines of its own, "begin" and "lost".
	r := runLog(l)
	if err := r.Append(t.Context(), many...); err != nil {
		t.Errorf("Append with a running writer = %v, want nil", err)
	}
	r.shutDown(t)
	if report := verifyFS(t, m); !report.Whole() || report.Lost != st.Lost || report.Lines+st.Lost != 21_000+2 {
		t.Errorf("Verify() = %+v, want an intact chain of %d lines with %d lost", report, 21_002-st.Lost, st.Lost)
	}
}

// The process's ordinary log gets the number and hash of the last audit line (the head) in a form that ParseHead reads.
// It gets nothing from the events, such as their caller "login".
func TestHeadIsLogged(t *testing.T) {
	var out bytes.Buffer
	l := openAndRun(t,
		Config{Dir: "d", FS: newMemFS(), Logger: hclog.New(&hclog.LoggerOptions{Output: &out, Level: hclog.Trace})})
	l.appendEvents(t, 0, 2)
	head := l.Stats().Head
	l.shutDown(t)

	if !strings.Contains(out.String(), head.String()) || strings.Contains(out.String(), "login") {
		t.Errorf("the logger got %q, want the head %s and no caller name", out.String(), head)
	}
	if again, err := ParseHead(head.String()); err != nil || again != head {
		t.Errorf("ParseHead(%q) = %v, %v; want the same head", head, again, err)
	}
}

// ParseHead reads NUMBER:HASH, which identifies an audit line. It refuses a missing part, a number that is not
// positive, and a hash that is not 32 bytes long.
func TestParseHeadRefusesMalformedText(t *testing.T) {
	for _, text := range []string{
		"", "1", "1:", "0:" + strings.Repeat("00", 32), "x:" + strings.Repeat("00", 32),
		"1:" + strings.Repeat("00", 33),
	} {
		if _, err := ParseHead(text); !errors.Is(err, ErrInvalid) {
			t.Errorf("ParseHead(%q) = %v, want ErrInvalid", text, err)
		}
	}
}
