package redis

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/denylist"
)

// hazards records the commands that were accepted, but may not do what the application means. They appear in the log
// and the status. They raise no alert, because anybody can cause one by sending the application a forged token.
type hazards struct {
	log hclog.Logger
	now func() time.Time

	mu   sync.Mutex
	last map[denylist.Hazard]time.Time
}

// add records a hazard, and logs it unless the status shows it already.
func (h *hazards) add(what denylist.Hazard) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := h.now()
	if now.Sub(h.last[what]) > shownFor {
		h.log.Warn("a client of Redis gets other answers than from Redis", "reason", string(what))
	}
	h.last[what] = now
}

func (h *hazards) notes(add func(kind, format string, args ...any)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, what := range slices.Sorted(maps.Keys(h.last)) {
		if at := h.last[what]; h.now().Sub(at) <= shownFor {
			add("redis_differs", "clients of Redis get other answers than from Redis (the last at %s): %s",
				at.UTC().Format(time.RFC3339), what)
		}
	}
}
