package redis

import (
	"strings"

	"github.com/revokd/revokd/internal/meter"
)

// counters has the metrics for commands and errors.
type counters struct {
	commands, errors *meter.CounterVec
	// byCommandIndex caches each command's counter from the field commands, indexed by command.index, to save a lookup
	// by label.
	byCommandIndex []*meter.Counter
}

func newCounters() *counters {
	c := &counters{
		commands: meter.NewCounterVec("revokd_redis_commands_total",
			"Redis commands that were carried out.", "command"),
		errors: meter.NewCounterVec("revokd_redis_errors_total",
			"Error replies to Redis clients, by their first word.", "error"),
		byCommandIndex: make([]*meter.Counter, len(commands)),
	}
	c.errors.WithLabelValues("ERR")
	for _, cmd := range commands {
		c.byCommandIndex[cmd.index] = c.commands.WithLabelValues(strings.ToLower(cmd.Name))
	}
	return c
}

// Collect implements [meter.Collector].
func (s *Server) Collect(p *meter.Page) {
	s.counters.commands.Collect(p)
	s.counters.errors.Collect(p)
	s.refusals.counter.Collect(p)
}
