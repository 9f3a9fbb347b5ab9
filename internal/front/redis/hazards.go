package redis

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/denylist"
	"github.com/revokd/revokd/internal/shared/health"
)

// hazardTracker records accepted commands that may not do what the application means. They appear in the log
// and the status. They raise no alert, because anybody can cause one by sending the application a forged token.
type hazardTracker struct {
	now func() time.Time

	mu         sync.Mutex
	lastSeenAt map[denylist.Hazard]time.Time // when each hazard last occurred; guarded by mu
}

// add records that the hazard has occurred just now.
func (h *hazardTracker) add(what denylist.Hazard) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lastSeenAt[what] = h.now()
}

func (h *hazardTracker) addConditions(l *health.List) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, what := range slices.Sorted(maps.Keys(h.lastSeenAt)) {
		l.AddIf(h.now().Sub(h.lastSeenAt[what]) <= statusRetention, health.RedisDiffers.New().About(string(what),
			"clients of Redis get other answers than from Redis (the last at %s): %s",
			h.lastSeenAt[what].UTC().Format(time.RFC3339), what))
	}
}
