package journal

import (
	"context"
	"fmt"
)

// Meta is a metadata entry. The last write of a key wins. A nil Value deletes the key.
type Meta struct {
	Key   string // 1 to [MaxMetaKey] bytes; the first byte must not be zero
	Value []byte // at most [MaxMetaValue] bytes
}

// maxQueueBytes limits the size of the batches that wait for a commit.
const maxQueueBytes = 64 << 20

// Batch is a set of changes that becomes durable atomically. Once it is queued, the caller must not touch it until the
// journal passes it to Config.Committed or calls the callback given to AppendLater.
type Batch struct {
	Records []byte // a whole number of records
	Meta    []Meta
	User    any // the caller's own data, for use in Config.Assign and Config.Committed

	size     int             // bytes counted against maxQueueBytes; fixed when the batch is queued
	deferred bool            // queued by AppendLater, so it starts no commit
	done     func(error)     // called once with the result
	control  *controlRequest // set only in batches that the journal submits itself
}

// Put adds a change of the metadata. A nil value deletes the key.
func (b *Batch) Put(key string, value []byte) { b.Meta = append(b.Meta, Meta{key, value}) }

// controlRequest is the content of a batch that the journal submits itself, to change its files.
type controlRequest struct {
	manifest []byte // the new manifest (the list of valid expiry files); nil: no change
	onCommit func() // called with Journal.mu held when the new manifest is durable
	rotate   bool   // begin a new segment
}

func (b *Batch) encodedSize() int {
	n := len(b.Records)
	for _, m := range b.Meta {
		n += entryHeaderSize + len(m.Key) + len(m.Value)
	}
	return n
}

func (b *Batch) validate(recordSize int) error {
	if len(b.Records)%recordSize != 0 {
		return fmt.Errorf("%w: Records has %d bytes, not a multiple of %d", ErrInvalid, len(b.Records), recordSize)
	}
	if n := b.encodedSize(); n > MaxBatch {
		return fmt.Errorf("%w: %d bytes, limit %d", ErrInvalid, n, MaxBatch)
	}

	for _, m := range b.Meta {
		switch {
		case m.Key == "" || len(m.Key) > MaxMetaKey || isReservedKey(m.Key):
			return fmt.Errorf("%w: Meta.Key has %d bytes, limit 1 to %d, and does not begin with a zero byte",
				ErrInvalid, len(m.Key), MaxMetaKey)
		case len(m.Value) > MaxMetaValue:
			return fmt.Errorf("%w: Meta.Value has %d bytes, limit %d", ErrInvalid, len(m.Value), MaxMetaValue)
		}
	}
	return nil
}

// Append writes a batch and returns when it is durable. It does not wait for room in the queue: [ErrBusy] tells the
// caller to slow down. After [ErrBusy], [ErrInvalid] and [ErrClosed] nothing was written. After [ErrFull] and [ErrDisk]
// the batch is not acknowledged, and a later Replay may or may not find it. If ctx ends first, Append returns its error
// and the batch is still written. While the disk hangs, Append queues nothing and returns [ErrDisk]. It may be called
// concurrently, also before Run.
func (j *Journal) Append(ctx context.Context, b *Batch) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if j.stallDetector.Stalled() {
		return errStalled
	}

	done := make(chan error, 1)
	if err := j.submit(b, func(err error) { done <- err }, false); err != nil {
		return err
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Overdue returns a channel that is closed when a disk operation has hung for five seconds, so that a caller can stop
// waiting for its batch.
func (j *Journal) Overdue() <-chan struct{} { return j.stallDetector.Overdue() }

// AppendLater queues a batch and returns, without starting a commit. The batch is written with the next one from
// Append, on [Journal.Flush], or when Run ends. If AppendLater returns nil, it later calls done once, with the result
// that Append would have returned. That happens in commit order, after Committed. done must not block.
func (j *Journal) AppendLater(b *Batch, done func(error)) error { return j.submit(b, done, true) }

// Flush starts the commit of all queued batches, and does not wait for it.
func (j *Journal) Flush() {
	j.mu.Lock()
	j.commitDue = len(j.queue) > 0
	due := j.commitDue
	j.mu.Unlock()
	if due {
		j.wakeCommitter()
	}
}

func (j *Journal) wakeCommitter() {
	select {
	case j.wake <- struct{}{}:
	default:
	}
}

// submit validates and queues b. If later is set, b does not trigger a commit.
func (j *Journal) submit(b *Batch, done func(error), later bool) error {
	if err := b.validate(j.cfg.RecordSize); err != nil {
		return err
	}
	b.size = b.encodedSize()
	b.done = done
	b.deferred = later
	return j.enqueue(b)
}

// commitControl queues c, even if the queue is full, and waits for its commit. It cannot be canceled, because the
// caller must learn whether to keep or remove the files that it has prepared. Run must have started. Run finishes every
// queued batch before it returns, so this never waits for a stopped journal.
func (j *Journal) commitControl(c *controlRequest) error {
	done := make(chan error, 1)
	if err := j.enqueue(&Batch{control: c, size: len(c.manifest), done: func(err error) { done <- err }}); err != nil {
		return err
	}
	return <-done
}

func (j *Journal) enqueue(b *Batch) error {
	j.mu.Lock()
	switch {
	case j.closed:
		j.mu.Unlock()
		return ErrClosed
	case b.control == nil && (j.pendingBatches >= j.cfg.QueueBatches || j.pendingBytes+b.size > maxQueueBytes):
		j.stats.refusedBatches++
		batches, bytes := j.pendingBatches, j.pendingBytes
		j.mu.Unlock()
		j.Flush() // commit deferred batches (AppendLater) to make room
		return fmt.Errorf("%w: %d batches with %d bytes are waiting", ErrBusy, batches, bytes)
	}

	j.queue = append(j.queue, b)
	j.pendingBytes += b.size
	j.pendingBatches++
	due := !b.deferred
	j.commitDue = j.commitDue || due
	j.mu.Unlock()

	if due {
		j.wakeCommitter()
	}
	return nil
}

// dequeueGroup dequeues the batches for the next group commit. It returns nil if no commit is due.
func (j *Journal) dequeueGroup() []*Batch {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.commitDue && !j.closed {
		return nil
	}

	// Take as many batches as fit in one frame, but at least one.
	n, size := 0, 0
	for n < len(j.queue) && (n == 0 || size+j.queue[n].size <= maxGroupBytes) {
		size += j.queue[n].size
		n++
	}

	group := j.queue[:n:n]
	if n == len(j.queue) {
		j.queue = nil
		j.commitDue = false
	} else {
		j.queue = j.queue[n:]
	}
	return group
}

// finishBatch frees the batch's room in the queue and passes its result to the callbacks.
func (j *Journal) finishBatch(b *Batch, err error) {
	j.mu.Lock()
	j.pendingBytes -= b.size
	j.pendingBatches--
	j.mu.Unlock()

	if b.control == nil {
		j.cfg.Committed(b, err)
	}
	b.done(err)
}
