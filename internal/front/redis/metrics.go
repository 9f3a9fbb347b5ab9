package redis

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

// counters count commands and errors. Those that come with each command are at hand.
type counters struct {
	commands, errors *prometheus.CounterVec
	calls            []prometheus.Counter // by index of the command
}

func newCounters() *counters {
	c := &counters{
		commands: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "revokd_redis_commands_total", Help: "Commands of the Redis protocol that were carried out."}, []string{"command"}),
		errors:   prometheus.NewCounterVec(prometheus.CounterOpts{Name: "revokd_redis_errors_total", Help: "Errors that clients of the Redis protocol got, by their first word."}, []string{"error"}),
		calls:    make([]prometheus.Counter, len(commands)),
	}
	c.errors.WithLabelValues("ERR")
	for _, cmd := range commands {
		c.calls[cmd.index] = c.commands.WithLabelValues(strings.ToLower(cmd.name))
	}
	return c
}

// Describe and Collect make a Server a collector of its metrics.
func (s *Server) Describe(ch chan<- *prometheus.Desc) {
	s.counters.commands.Describe(ch)
	s.counters.errors.Describe(ch)
	s.refusals.counter.Describe(ch)
}

// Collect is part of that.
func (s *Server) Collect(ch chan<- prometheus.Metric) {
	s.counters.commands.Collect(ch)
	s.counters.errors.Collect(ch)
	s.refusals.counter.Collect(ch)
}
