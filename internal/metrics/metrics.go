// Package metrics serves /metrics, and exports the counters of the node, the journal and the audit log, so that those
// packages need not know Prometheus. Each metric is one statement with its name, its help and its value. The server,
// the service and the protocols have their own collectors.
package metrics

import (
	"bytes"
	"math"
	"net/http"
	"runtime"
	"time"

	"github.com/prometheus/common/expfmt"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/shared/health"
)

// Limits on the number of concurrent scrapes of /metrics, and on the duration of one. They are needed because a scrape
// can block on the node's locks.
const (
	maxConcurrentScrapes = 4
	scrapeTimeout        = 10 * time.Second
)

// Serve adds the route /metrics to s. The route serves the server's own metrics and those of the collector more. Serve
// returns a collector of everything that the route serves.
func Serve(s *server.Server, version string, more meter.Collector) (meter.Collector, error) {
	all := meter.Group{s.Metrics(), more, collector(func(m emitter) {
		gauge(m, "build_info",
			"Always 1.", 1, "version", version, "goversion", runtime.Version())
		m.emitConditions(s.Health.List())
	})}

	page := http.TimeoutHandler(handler(all), scrapeTimeout, "the metrics were not gathered in time\n")
	route := server.Route{Path: "/metrics", Method: http.MethodGet, Roles: access.Readers, Handler: page.ServeHTTP}
	return all, s.Add(route)
}

// emitConditions emits the node's readiness, and which of its health conditions are in force.
func (m emitter) emitConditions(l health.List) {
	gauge(m, "ready", "1 if the node is ready.", boolToInt(len(l.WaitingFor()) == 0))
	for _, k := range health.Kinds {
		inForce := boolToInt(len(l.Of(k)) > 0)
		if !k.Outside {
			gauge(m, "condition",
				"1 while this condition is in force.", inForce,
				"kind", k.Name, "severity", string(k.Severity))
		}
		if k.Cause != "" {
			gauge(m, "logouts_failing", "1 while logouts fail.", inForce,
				"cause", k.Cause)
		}
	}
}

// handler serves the metrics of c in the format that the scraper asks for.
func handler(c meter.Collector) http.HandlerFunc {
	scrapes := make(chan struct{}, maxConcurrentScrapes)
	return func(w http.ResponseWriter, r *http.Request) {
		select {
		case scrapes <- struct{}{}:
			defer func() { <-scrapes }()
		default:
			http.Error(w, "too many scrapes at once", http.StatusServiceUnavailable)
			return
		}

		var page bytes.Buffer
		format := expfmt.NegotiateAccept(r.Header, expfmt.DefaultAcceptedFormats()...)
		encoder := expfmt.NewEncoder(&page, format)
		for _, family := range meter.Gather(c) {
			if err := encoder.Encode(family); err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
				return
			}
		}

		w.Header().Set("Content-Type", string(format))
		_, _ = page.WriteTo(w) // an error only means that the scraper has disconnected
	}
}

// Replica is the state that nodes and client replicas both report. QuorumAge and AllAge say how long ago the replica
// was known to be in sync with a majority of the voting nodes and with all of them; math.MaxInt64 means never.
type Replica struct {
	Records           int
	Bytes             int64
	QuorumAge, AllAge time.Duration
	Leased            bool
	Replication       replication.Stats
}

// Follower returns the collector for a client's local copy of the revocations. It uses the same metric names as a node.
func Follower(status func() Replica) meter.Collector {
	return collector(func(m emitter) { m.emitReplica(status()) })
}

func (m emitter) emitReplica(r Replica) {
	gauge(m, "records", "Records held, including expired ones that are not yet evicted.", r.Records)
	gauge(m, "memory_bytes", "Memory for records.", r.Bytes)
	const help = "Staleness; +Inf before the first contact."
	gauge(m, "view_age_seconds", help, ageSeconds(r.QuorumAge), "freshness", "quorum")
	gauge(m, "view_age_seconds", help, ageSeconds(r.AllAge), "freshness", "all")

	gauge(m, "lease_held",
		"1 if checks are answered from memory under a lease. At 0, each makes a fresh read while a quorum answers.",
		boolToInt(r.Leased))
	m.counter("lease_expired_total",
		"Times that writes have waited until a lease of this process ran out.",
		r.Replication.ExpiredLeases)
	const waitHelp = "How long writes wait for the holders of this process's leases. Libraries count as replicas. " +
		"Writes that wait together count once."
	m.lagHistogram("lease_wait_seconds", waitHelp, r.Replication.ReplicaWaits, "holders", "replicas")
	m.lagHistogram("lease_wait_seconds", waitHelp, r.Replication.NodeWaits, "holders", "nodes")
}

// collector is a [meter.Collector] whose metrics get the prefix revokd_.
type collector func(emitter)

func (c collector) Collect(p *meter.Page) { c(emitter{p}) }

// emitter receives the metrics of a scrape. In its methods, labels alternates names and values.
type emitter struct{ page *meter.Page }

const namePrefix = "revokd_"

// gauge emits one series of a gauge. It is a function because it needs a type parameter.
func gauge[T int | int64 | uint64 | float64](m emitter, name, help string, v T, labels ...string) {
	m.page.Gauge(namePrefix+name, help, float64(v), labels...)
}

func (m emitter) counter(name, help string, v uint64, labels ...string) {
	m.page.Counter(namePrefix+name, help, float64(v), labels...)
}

func (m emitter) lagHistogram(name, help string, l replication.Lag, labels ...string) {
	// Prometheus expects cumulative bucket counts.
	buckets := map[float64]uint64{}
	sum := uint64(0)
	for i, bound := range replication.LagBounds {
		sum += l.Buckets[i]
		buckets[bound.Seconds()] = sum
	}
	m.page.Histogram(namePrefix+name, help, l.Count, l.Sum.Seconds(), buckets, labels...)
}

// countsByLabel maps label values to counter values.
type countsByLabel map[string]uint64

// counters emits a counter with one label, and a series for each of its values.
func (m emitter) counters(name, help, label string, by countsByLabel) {
	for value, n := range by {
		m.counter(name, help, n, label, value)
	}
}

// ageSeconds converts a staleness to seconds. "Never synchronized" becomes +Inf, so that threshold alerts fire.
func ageSeconds(d time.Duration) float64 {
	if d == math.MaxInt64 {
		return math.Inf(1)
	}
	return d.Seconds()
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}
