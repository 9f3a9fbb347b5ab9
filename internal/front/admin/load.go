package admin

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
	pb "github.com/revokd/revokd/proto/revokd/v1"
	rpc "github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// The load history covers one hour.
const (
	sampleInterval = 10 * time.Second
	maxSamples     = 360
)

// loadHistory is the node's load history of the last hour, for operators without Prometheus. It samples the existing
// metrics, so it adds no work to requests.
type loadHistory struct {
	mu      sync.Mutex       // guards the fields below
	last    metricsSnapshot  // the metrics at the end of the last sample; zero before the first call of Sample
	samples []*pb.LoadSample // oldest first, at most maxSamples
}

// metricsSnapshot holds the node's metrics at one time. The counters are cumulative since the process started.
type metricsSnapshot struct {
	at                                                time.Time
	checks, revokedChecks, unknownChecks, revocations uint64
	checkLatencies, writeLatencies                    histogram
	residentBytes                                     int64 // the resident memory of the process
}

// histogram is a latency histogram: the number of calls per bucket, keyed by the bucket's upper bound in seconds.
type histogram map[float64]uint64

// Sample adds the period since its previous call to the load history. The first call only starts a period.
func (f *Front) Sample(now time.Time) {
	l := &f.history
	next := snapshotMetrics(f.cfg.Recent, f.cfg.Server.Routes())
	status := f.node.Status()
	next.at = now
	next.revocations = status.Writes.Revoked + status.Writes.Covered + status.Writes.Unblocked

	l.mu.Lock()
	defer l.mu.Unlock()
	last := l.last
	l.last = next
	if last.at.IsZero() {
		return
	}

	sample := &pb.LoadSample{
		Until: timestamppb.New(now), Period: durationpb.New(now.Sub(last.at)),
		Checks: next.checks - last.checks, Refused: next.revokedChecks - last.revokedChecks,
		Unknown:     next.unknownChecks - last.unknownChecks,
		Revocations: next.revocations - last.revocations, Records: int64(status.Table.Items),
		MemoryBytes: next.residentBytes,
	}
	sample.CheckP50, sample.CheckP99 = next.checkLatencies.percentilesSince(last.checkLatencies)
	sample.RevocationP50, sample.RevocationP99 = next.writeLatencies.percentilesSince(last.writeLatencies)

	if len(l.samples) == maxSamples {
		l.samples = slices.Delete(l.samples, 0, 1)
	}
	l.samples = append(l.samples, sample)
}

// Samples returns the load of the last hour.
func (f *Front) Samples() []*pb.LoadSample {
	l := &f.history
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.samples)
}

// snapshotMetrics reads the current metrics from recent, and sums the checks and latencies over all protocols. routes
// tells which API paths are revocations.
func snapshotMetrics(recent meter.Collector, routes []server.Route) metricsSnapshot {
	t := metricsSnapshot{checkLatencies: histogram{}, writeLatencies: histogram{}}
	for _, f := range meter.Gather(recent) {
		for _, metric := range f.GetMetric() {
			labels := map[string]string{}
			for _, l := range metric.GetLabel() {
				labels[l.GetName()] = l.GetValue()
			}

			var into histogram
			n := uint64(metric.GetCounter().GetValue())
			switch f.GetName() {
			case "revokd_checks_total":
				t.addChecks(labels["verdict"], n)
			case "revokd_gateway_answer_seconds":
				into = t.checkLatencies
			case "revokd_api_request_seconds":
				switch method := labels["method"]; {
				case method == rpc.RevocationServiceCheckProcedure, method == rpc.RevocationServiceCheckBatchProcedure:
					into = t.checkLatencies
				case method == rpc.RevocationServiceUnblockProcedure,
					countsInRevocationLatency(routes, method, labels["code"]):
					into = t.writeLatencies
				}
			case "process_resident_memory_bytes":
				t.residentBytes = int64(metric.GetGauge().GetValue())
			}
			if into == nil {
				continue
			}

			// A Prometheus bucket includes the counts of all lower buckets. Subtract those.
			before := uint64(0)
			for _, b := range metric.GetHistogram().GetBucket() {
				into[b.GetUpperBound()] += b.GetCumulativeCount() - before
				before = b.GetCumulativeCount()
			}
		}
	}
	return t
}

// countsInRevocationLatency reports whether a call of path with the result code is included in the revocation latency.
// The Detached routes are those for OAuth clients and identity providers, which anybody can call. Their invalid
// requests are left out, because many quick refusals would hide slow logouts in the percentiles.
func countsInRevocationLatency(routes []server.Route, path, code string) bool {
	return slices.ContainsFunc(routes, func(r server.Route) bool {
		return r.Path == path && (r.Revokes || r.Detached && code != "invalid_argument" && code != "unauthenticated")
	})
}

// addChecks counts n checks with this verdict.
func (t *metricsSnapshot) addChecks(verdict string, n uint64) {
	switch verdict {
	case "revoked":
		t.revokedChecks += n
	case "unknown":
		t.unknownChecks += n
	}
	t.checks += n
}

// percentilesSince returns the p50 and p99 latency of the calls since the snapshot before, each rounded up to the bound
// of its bucket. Both are nil if there were no calls.
func (t histogram) percentilesSince(before histogram) (p50, p99 *durationpb.Duration) {
	calls := uint64(0)
	for bound, n := range t {
		calls += n - before[bound]
	}
	if calls == 0 {
		return nil, nil
	}

	sum := uint64(0)
	for _, bound := range slices.Sorted(maps.Keys(t)) {
		sum += t[bound] - before[bound]
		within := durationpb.New(time.Duration(bound * float64(time.Second)))
		if p50 == nil && 2*sum >= calls {
			p50 = within
		}
		if 100*sum >= 99*calls {
			return p50, within
		}
	}
	return p50, p50
}

// serveLoad returns this node's load history, or fetches that of the node that m names.
func (f *Front) serveLoad(ctx context.Context, _ *server.Request, m *pb.LoadRequest) (*pb.LoadResponse, error) {
	self := f.node.Status().Name
	if name := m.GetNode(); name != "" && name != self {
		api, err := f.memberClient(name)
		if err != nil {
			return nil, err
		}

		ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
		defer cancel()
		res, err := api.Load(ctx, connect.NewRequest(&pb.LoadRequest{}))
		if err != nil {
			return nil, refusal.Because(refusal.ErrSilent, name+": "+failureReason(err))
		}
		return res.Msg, nil
	}
	return &pb.LoadResponse{Node: self, Samples: f.Samples()}, nil
}
