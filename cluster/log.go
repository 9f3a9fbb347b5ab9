package cluster

import (
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Rate limit for memberlist's log, which would otherwise get a line per packet when a node floods or is unreachable.
const (
	logBurst    = 20
	logInterval = time.Second // interval at which one more line is allowed
)

// logLimiter forwards memberlist's log through a rate limiter: a burst of logBurst lines, then one per logInterval. The
// next line that passes reports how many were dropped. A line can contain names from the network, so it is logged as a
// value and never as the message.
type logLimiter struct {
	logger hclog.Logger
	mono   func() time.Duration // reads the monotonic clock

	mu           sync.Mutex    // guards the fields below
	budget       float64       // number of lines that may be logged now; at most logBurst
	refilledAt   time.Duration // when budget was last refilled
	dropped      uint64        // lines dropped since the last one that was logged
	droppedTotal uint64        // lines dropped since the start
}

func newLogLimiter(to hclog.Logger, mono func() time.Duration) *logLimiter {
	return &logLimiter{logger: to, mono: mono, budget: logBurst, refilledAt: mono()}
}

// Write handles one log line, which begins with its level in brackets.
func (l *logLimiter) Write(p []byte) (int, error) {
	level, text, _ := strings.Cut(strings.TrimSpace(string(p)), "]")
	text = strings.TrimPrefix(strings.TrimSpace(text), "memberlist: ")
	severity := hclog.LevelFromString(strings.TrimPrefix(level, "["))

	// memberlist's levels overstate what matters to an operator, so most are lowered.
	switch {
	case strings.HasPrefix(text, "Binding to public address without encryption"):
		return len(p), nil // a false alarm: our transport encrypts, unknown to memberlist
	case strings.HasPrefix(text, "Refuting an alive message"), strings.HasSuffix(text, net.ErrClosed.Error()):
		severity = hclog.Debug // expected when the node has restarted at the same address, or is stopping
	case severity == hclog.Debug:
		severity = hclog.Trace
	case severity == hclog.Error:
		severity = hclog.Warn // lost packets and unresponsive peers, which the node handles
	case severity == hclog.NoLevel:
		severity = hclog.Info
	}
	if l.logger.GetLevel() > severity {
		return len(p), nil
	}

	missed, ok := l.allow()
	switch {
	case !ok:
	case missed > 0:
		l.logger.Log(severity, "memberlist", "said", text, "left_out_before", missed)
	default:
		l.logger.Log(severity, "memberlist", "said", text)
	}
	return len(p), nil
}

// allow reports whether one more line may be logged now, and if so, how many were dropped since the previous one.
func (l *logLimiter) allow() (missed uint64, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	now := l.mono()
	l.budget = min(logBurst, l.budget+float64(now-l.refilledAt)/float64(logInterval))
	l.refilledAt = now

	if l.budget < 1 {
		l.dropped++
		l.droppedTotal++
		return 0, false
	}
	l.budget--
	missed = l.dropped
	l.dropped = 0
	return missed, true
}

func (l *logLimiter) droppedLines() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.droppedTotal
}
