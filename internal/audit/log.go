package audit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/stall"
)

// The errors of this package.
var (
	// ErrInvalid means that an argument is malformed or out of range.
	ErrInvalid = errors.New("invalid")
	// ErrFailed means that the files cannot be written, so the line may be missing. The log retries every second.
	ErrFailed = errors.New("the audit log cannot be written")
	// ErrClosed means that Run has returned.
	ErrClosed = errors.New("the audit log is closed")

	errOverdue = fmt.Errorf("%w: %w", ErrFailed, stall.ErrOverdue)
)

// Limits and defaults of [Config].
const (
	DefaultFileBytes = 64 << 20
	DefaultFileAge   = 24 * time.Hour
	DefaultFiles     = 100
	MinFileBytes     = 64 << 10
	MaxFileBytes     = 1 << 30
	MaxFiles         = 100_000
	minFileAge       = time.Minute
	maxFileAge       = 366 * 24 * time.Hour

	maxQueueBytes       = 8 << 20     // queue size above which Append blocks (backpressure)
	typicalLineBytes    = 320         // typical size of a line in bytes, for sizing buffers
	maxReusedBytes      = 1 << 20     // largest buffer that is reused
	syncEvery           = time.Second // interval between fsyncs, and between retries after a failure
	logHeadEverySeconds = 3600        // seconds between two log messages with the last line's number and hash
)

// Config configures a [Log]. Zero fields mean the defaults.
type Config struct {
	// Dir is the directory of the audit files, and is required. Open creates it, but not its parent, and locks it
	// against other processes.
	Dir  string
	Node string // named in the first line of each file

	FileBytes int64         // size at which a new file begins
	FileAge   time.Duration // age at which a new file begins
	Files     int           // number of files to keep; older ones are removed when a new one begins

	// FailOpen makes Open succeed although the files cannot be written. The log then begins as failed, and retries.
	FailOpen bool

	Key    Key
	FS     journal.FS  // nil means the system's
	Clock  clock.Clock // nil means the system's
	Logger hclog.Logger
}

// Validate checks the configuration and fills in the defaults. Errors match [ErrInvalid].
func (c *Config) Validate() error {
	if c.FileBytes == 0 {
		c.FileBytes = DefaultFileBytes
	}
	if c.FileAge == 0 {
		c.FileAge = DefaultFileAge
	}
	if c.Files == 0 {
		c.Files = DefaultFiles
	}
	if c.FS == nil {
		c.FS = journal.OS()
	}
	if c.Clock == nil {
		c.Clock = clock.System()
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}

	switch {
	case c.Dir == "":
		return fmt.Errorf("%w: audit directory: missing", ErrInvalid)
	case c.FileBytes < MinFileBytes || c.FileBytes > MaxFileBytes:
		return fmt.Errorf("%w: size of an audit file: 64 KiB to 1 GiB", ErrInvalid)
	case c.FileAge < minFileAge || c.FileAge > maxFileAge:
		return fmt.Errorf("%w: age of an audit file: 1 minute to 366 days", ErrInvalid)
	case c.Files < 2 || c.Files > MaxFiles:
		return fmt.Errorf("%w: number of audit files: 2 to %d", ErrInvalid, MaxFiles)
	}
	return nil
}

// Log is an audit log. See the package comment.
type Log struct {
	cfg     Config
	log     hclog.Logger
	dirLock io.Closer // the lock on the directory; nil until it is taken

	mu         sync.Mutex // guards queue, spareBatch and closed
	queue      *lineBatch // the lines for the next write; never nil
	spareBatch *lineBatch // the last batch written, whose buffers are reused
	closed     bool
	wakeWriter chan struct{} // signals that the queue has lines

	stallDetector *stall.Detector       // detects that a disk operation of the writer goroutine hangs
	writeErr      atomic.Pointer[error] // nil if the last write succeeded
	linesWritten  atomic.Uint64
	linesLost     atomic.Uint64 // lines that could not be written
	head          atomic.Pointer[Head]
	fileCount     atomic.Int64

	// Only the writer goroutine uses the fields from chain to writeBuf, except that the syncer goroutine also reads
	// file. fileMu keeps the writer from replacing file during an fsync.
	chain        chain
	file         *file
	lostReported uint64 // number of lost lines that a "lost" line has already reported
	needsNewFile bool   // an fsync has failed, so the log must start a new file
	// mayRetry limits the attempts to write after a failure. It is set once a second, and cleared by each attempt.
	mayRetry bool
	// tornLogged is set once the warning about a partial line has been logged, so that retries do not repeat it.
	tornLogged bool
	writeBuf   []byte // the buffer for a write, reused
	fileMu     sync.Mutex
	unsynced   atomic.Bool // lines were written since the last fsync
	syncErrors chan error  // fsync errors, from the syncer to the writer
}

// lineBatch is a batch of lines that share one write (group commit).
type lineBatch struct {
	contents []byte // the lines' contents, concatenated; ends has their end offsets
	ends     []int
	event    Event         // the event that is being encoded
	done     chan struct{} // closed when err is set
	err      error
}

// Open locks the directory, finds the end of the chain and records any torn line there. It starts a new file if there
// is none or if the key has changed. It starts no goroutine. Errors match [ErrInvalid], or [journal.ErrLocked] if
// another process uses the directory, or come from the file system.
func Open(cfg Config) (*Log, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}

	l := &Log{
		cfg: cfg, log: cfg.Logger.Named("audit"), queue: newLineBatch(), wakeWriter: make(chan struct{}, 1),
		syncErrors: make(chan error, 1),
	}
	l.chain.hasher = newLineHasher(cfg.Key)
	l.stallDetector = stall.New(l.logStall)
	l.head.Store(new(Head))

	switch err := l.openFiles(); {
	case err == nil:
		l.logHead("the audit log begins")
	case cfg.FailOpen && !errors.Is(err, journal.ErrLocked):
		_ = l.markFailed(err) // Failed returns it
	default:
		return nil, errors.Join(fmt.Errorf("audit: %w", err), l.close())
	}
	return l, nil
}

// openFiles creates and locks the directory, unless that is done, and continues the chain in it.
func (l *Log) openFiles() error {
	if l.dirLock == nil {
		if err := l.cfg.FS.Mkdir(l.cfg.Dir); err != nil && !isExistError(err) {
			return err
		}
		lock, err := l.cfg.FS.Lock(l.path("lock"), true)
		if err != nil {
			return err
		}
		l.dirLock = lock
	}
	return l.resumeChain()
}

func newLineBatch() *lineBatch { return &lineBatch{done: make(chan struct{})} }

// Append writes one line per event, in order, and returns when the lines are in the file. It sets zero times to now,
// and blocks while the queue is full. If ctx is done first or the disk hangs, the lines may still be written. Errors
// match [ErrFailed] or [ErrClosed], or come from ctx.
func (l *Log) Append(ctx context.Context, events ...Event) error {
	return l.AppendEach(ctx, len(events), func(i int, e *Event) { *e = events[i] })
}

// AppendEach is [Log.Append] for n lines. It calls line to fill in an empty Event for each.
func (l *Log) AppendEach(ctx context.Context, n int, line func(i int, e *Event)) error {
	if n == 0 {
		return nil
	}

	b := batchPool.Get().(*lineBatch)
	defer batchPool.Put(b)
	b.contents = slices.Grow(b.contents[:0], min(n*typicalLineBytes, maxReusedBytes))
	b.ends = slices.Grow(b.ends[:0], n)

	now := l.cfg.Clock.Now()
	for i := range n {
		b.event = Event{}
		line(i, &b.event)
		if b.event.Time.IsZero() {
			b.event.Time = now
		}
		b.contents = b.event.appendContent(b.contents)
		b.ends = append(b.ends, len(b.contents))
	}
	b.event = Event{}

	err := l.enqueue(ctx, b)
	if cap(b.contents) > maxReusedBytes {
		b.contents = nil
	}
	return err
}

// batchPool is a pool of scratch batches. AppendEach encodes its lines into one, so that it need not hold Log.mu
// meanwhile.
var batchPool = sync.Pool{New: func() any { return new(lineBatch) }}

// enqueue adds lines to the queue and waits until they are written.
func (l *Log) enqueue(ctx context.Context, b *lineBatch) error {
	// Wait for room in the queue.
	overdue := l.stallDetector.Overdue()
	l.mu.Lock()
	for !l.closed && len(l.queue.contents) > maxQueueBytes {
		g := l.queue
		l.mu.Unlock()
		select {
		case <-g.done:
		case <-overdue:
			l.linesLost.Add(uint64(len(b.ends)))
			return errOverdue
		case <-ctx.Done():
			l.linesLost.Add(uint64(len(b.ends)))
			return ctx.Err()
		}
		l.mu.Lock()
	}
	if l.closed {
		l.mu.Unlock()
		l.linesLost.Add(uint64(len(b.ends)))
		return ErrClosed
	}

	g := l.queue
	g.contents = slices.Grow(g.contents, len(b.contents))
	g.ends = slices.Grow(g.ends, len(b.ends))
	for _, end := range b.ends {
		g.ends = append(g.ends, len(g.contents)+end)
	}
	g.contents = append(g.contents, b.contents...)
	l.mu.Unlock()

	// Wake the writer, and wait until it has written the batch.
	select {
	case l.wakeWriter <- struct{}{}:
	default:
	}
	select {
	case <-g.done:
		return g.err
	case <-overdue:
		return errOverdue
	case <-ctx.Done():
		// If the write has finished too, prefer its result to ctx's error.
		select {
		case <-g.done:
			return g.err
		default:
			return ctx.Err()
		}
	}
}

// Failed returns the error that currently prevents writing, or nil. The error matches [ErrFailed].
func (l *Log) Failed() error {
	if l.stallDetector.Stalled() {
		return errOverdue
	}
	if err := l.writeErr.Load(); err != nil {
		return *err
	}
	return nil
}

// Stats holds the counters of a [Log].
type Stats struct {
	Lines      uint64 // lines that this process has written
	Lost       uint64 // lines that could not be written
	Failed     bool   // the files cannot be written at the moment
	Files      int
	QueueBytes int
	Head       Head
}

// Stats returns the current counters.
func (l *Log) Stats() Stats {
	l.mu.Lock()
	waiting := len(l.queue.contents)
	l.mu.Unlock()
	return Stats{
		Lines: l.linesWritten.Load(), Lost: l.linesLost.Load(), Failed: l.Failed() != nil,
		Files:      int(l.fileCount.Load()),
		QueueBytes: waiting, Head: *l.head.Load(),
	}
}

// Run writes queued lines until ctx ends. Then it writes the rest and closes the files. It must be called once.
func (l *Log) Run(ctx context.Context) error {
	stop := make(chan struct{})
	var g errgroup.Group
	g.Go(func() error {
		l.runSyncer(stop)
		return nil
	})
	l.runWriter(ctx)
	close(stop)
	_ = g.Wait() // always nil
	return l.close()
}

// Close closes a Log on which Run was not called.
func (l *Log) Close() error {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	return l.close()
}

// runWriter is the writer goroutine. It writes queued lines, retries after failures, and rotates files by age.
func (l *Log) runWriter(ctx context.Context) {
	t := time.NewTicker(syncEvery)
	defer t.Stop()

	seconds := 1
	for {
		select {
		case <-l.wakeWriter:
			runtime.Gosched() // yield, so that callers about to append share this write
			l.stallDetector.Do(l.flush)
		case err := <-l.syncErrors:
			l.needsNewFile = true
			l.markFailed(err)
		case <-t.C:
			l.mayRetry = true
			l.stallDetector.Do(l.flush)
			if l.file != nil && l.Failed() == nil && l.rotationDue(0) {
				l.stallDetector.Do(func() {
					if err := l.rotate(); err != nil {
						l.markFailed(err)
					}
				})
			}
			seconds++
			if seconds%logHeadEverySeconds == 0 {
				l.logHead("head of the audit log")
			}
		case <-ctx.Done():
			l.mu.Lock()
			l.closed = true
			l.mu.Unlock()
			l.flush()
			return
		}
	}
}

// flush writes the queued lines. If earlier lines could not be written, a "lost" line with their count comes first.
func (l *Log) flush() {
	l.mu.Lock()
	g := l.queue
	if len(g.ends) == 0 && l.Failed() == nil && l.lostReported == l.linesLost.Load() {
		l.mu.Unlock()
		return
	}

	l.queue = newLineBatch()
	if s := l.spareBatch; s != nil {
		l.queue.contents = s.contents[:0]
		l.queue.ends = s.ends[:0]
		l.spareBatch = nil
	}
	l.mu.Unlock()

	if err := l.writeBatch(g); err != nil {
		l.linesLost.Add(uint64(len(g.ends)))
		g.err = err
	}
	close(g.done)

	// Reuse the buffers, unless a large batch has inflated them.
	if cap(g.contents) <= maxReusedBytes {
		l.mu.Lock()
		l.spareBatch = g
		l.mu.Unlock()
	}
	if cap(l.writeBuf) > maxReusedBytes {
		l.writeBuf = nil
	}
}

// writeBatch writes the lines of g in a single write. After a failure it first reopens the file, at most once a second.
func (l *Log) writeBatch(g *lineBatch) error {
	if failed := l.Failed(); failed != nil {
		if !l.mayRetry {
			return failed
		}
		l.mayRetry = false
		if err := l.openFiles(); err != nil {
			return l.markFailed(err)
		}
	}
	if l.rotationDue(int64(len(g.contents) + len(g.ends)*hashSuffixBytes)) {
		if err := l.rotate(); err != nil {
			return l.markFailed(err)
		}
	}

	// Hash the lines on a copy of the chain, which may advance only if the write succeeds.
	next := l.chain
	lost := l.linesLost.Load()
	b := slices.Grow(l.writeBuf[:0], len(g.contents)+len(g.ends)*(hashSuffixBytes+16))
	if lost > l.lostReported {
		e := Event{Kind: "lost", Time: l.cfg.Clock.Now(), Count: lost - l.lostReported}
		b = next.appendLine(b, e.appendContent(nil))
	}
	from := 0
	for _, end := range g.ends {
		b = next.appendLine(b, g.contents[from:end])
		from = end
	}
	l.writeBuf = b
	if len(b) == 0 {
		l.markRecovered()
		return nil
	}

	if _, err := l.file.WriteAt(b, l.file.size); err != nil {
		return l.markFailed(err)
	}
	l.file.size += int64(len(b))
	l.linesWritten.Add(next.n - l.chain.n)
	l.chain = next
	l.lostReported = lost
	l.unsynced.Store(true)
	l.head.Store(&Head{next.n, next.sum})
	l.markRecovered()
	return nil
}

// markFailed marks the log as unwritable, logs the first failure in a row, and returns err wrapped in [ErrFailed].
func (l *Log) markFailed(err error) error {
	err = fmt.Errorf("%w: %w", ErrFailed, err)
	if l.writeErr.Swap(&err) == nil {
		l.log.Error("the audit log cannot be written", "error", err)
	}
	return err
}

// logStall logs that a disk operation has begun to hang or, if hangs is false, that it has finished.
func (l *Log) logStall(hangs bool) {
	if hangs {
		l.log.Error("the audit log cannot be written", "error", errOverdue)
	} else {
		l.log.Info("the audit log's disk answers again")
	}
}

// markRecovered clears l.writeErr after a successful write. If there was an error, it logs the recovery.
func (l *Log) markRecovered() {
	l.tornLogged = false
	if l.writeErr.Swap(nil) != nil {
		l.log.Warn("the audit log can be written again", "lost", l.linesLost.Load())
	}
}

func (l *Log) logHead(what string) {
	if h := l.head.Load(); h.N > 0 {
		l.log.Info(what, "head", h.String())
	}
}

// runSyncer is the syncer goroutine. It fsyncs the current file once a second if lines were written, so that Append
// does not have to wait for an fsync.
func (l *Log) runSyncer(stop <-chan struct{}) {
	t := time.NewTicker(syncEvery)
	defer t.Stop()
	for {
		select {
		case <-stop:
			return
		case <-t.C:
		}

		l.fileMu.Lock()
		var err error
		if l.file != nil && l.unsynced.Swap(false) {
			err = l.file.Sync()
		}
		l.fileMu.Unlock()
		if err != nil {
			select {
			case l.syncErrors <- err:
			case <-stop:
				return
			}
		}
	}
}

func (l *Log) close() error {
	l.fileMu.Lock()
	defer l.fileMu.Unlock()
	var err error
	if l.file != nil {
		err = errors.Join(l.file.Sync(), l.file.Close())
		l.file = nil
		l.logHead("the audit log ends")
	}
	if err != nil {
		err = fmt.Errorf("audit: %w", err)
	}
	if l.dirLock != nil {
		err = errors.Join(err, l.dirLock.Close())
	}
	return err
}
