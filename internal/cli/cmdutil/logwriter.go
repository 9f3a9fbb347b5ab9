package cmdutil

import (
	"io"
	"sync/atomic"
	"time"
)

// A LogWriter buffers logQueueSize lines. When the buffer is full, a write waits up to logTimeout and then drops its
// line.
const (
	logQueueSize = 1024
	logTimeout   = time.Second
)

// LogWriter is an asynchronous writer that drops lines instead of blocking, so that a stalled log reader cannot stall
// the server.
type LogWriter struct {
	out       io.Writer
	lines     chan logLine
	stalled   atomic.Bool  // a write has timed out; until the reader recovers, writes do not wait
	lostLines atomic.Int64 // lines dropped since OnLost was last called
	// OnLost, if set, is called with the number of dropped lines after the next successful write.
	OnLost atomic.Pointer[func(lines int64)]
}

type logLine struct {
	text []byte
	done chan<- struct{} // set by Flush instead of text; closed once all earlier lines are written
}

// NewLogWriter returns a LogWriter for out. Its goroutine runs until the process ends.
func NewLogWriter(out io.Writer) *LogWriter {
	w := &LogWriter{out: out, lines: make(chan logLine, logQueueSize)}
	go w.run()
	return w
}

func (w *LogWriter) run() {
	for l := range w.lines {
		if l.done != nil {
			close(l.done)
			continue
		}
		if _, err := w.out.Write(l.text); err != nil {
			w.lostLines.Add(1)
			continue
		}

		w.stalled.Store(false)
		if say := w.OnLost.Load(); say != nil {
			if n := w.lostLines.Swap(0); n > 0 {
				go (*say)(n) // in a goroutine, because it writes to this LogWriter
			}
		}
	}
}

// Write queues a line. It never fails.
func (w *LogWriter) Write(text []byte) (int, error) {
	if !w.enqueue(logLine{text: append([]byte(nil), text...)}) {
		w.lostLines.Add(1)
	}
	return len(text), nil
}

// enqueue queues l, and reports false if it had to drop it.
func (w *LogWriter) enqueue(l logLine) bool {
	select {
	case w.lines <- l:
		return true
	default:
	}

	// The queue is full. Wait for room, unless an earlier wait has timed out.
	if w.stalled.Load() {
		return false
	}
	timer := time.NewTimer(logTimeout)
	defer timer.Stop()
	select {
	case w.lines <- l:
		return true
	case <-timer.C:
		w.stalled.Store(true)
		return false
	}
}

// Flush waits until the queued lines are written. It gives up after a timeout if the reader has stalled.
func (w *LogWriter) Flush() {
	done := make(chan struct{})
	if !w.enqueue(logLine{done: done}) {
		return
	}
	timer := time.NewTimer(logTimeout)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.C:
	}
}
