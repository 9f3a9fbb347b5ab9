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
	last    totals           // the metrics at the end of the last sample; zero before the first call of Sample
	samples []*pb.LoadSample // oldest first, at most maxSamples
}

// totals is a snapshot of the node's metrics. The counters are cumulative since the process started.
type totals struct {
	at                                    time.Time
	checks, refused, unknown, revocations uint64
	checkTimes, writeTimes                histogram
	memory                                int64 // resident bytes
}

// histogram is a latency histogram: the number of calls per bucket, keyed by the bucket's upper bound in seconds.
type histogram map[float64]uint64

// Sample adds the period since its previous call to the load history. The first call only starts a period.
func (f *Front) Sample(now time.Time) {
	l := &f.history
	next := totalsOf(f.cfg.Recent, f.cfg.Server.Routes())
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
		Checks: next.checks - last.checks, Refused: next.refused - last.refused, Unknown: next.unknown - last.unknown,
		Revocations: next.revocations - last.revocations, Records: int64(status.Table.Items), MemoryBytes: next.memory,
	}
	sample.CheckP50, sample.CheckP99 = next.checkTimes.percentilesSince(last.checkTimes)
	sample.RevocationP50, sample.RevocationP99 = next.writeTimes.percentilesSince(last.writeTimes)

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

// totalsOf reads the current metrics from recent, and sums the checks and latencies over all protocols. routes tells
// which API paths are revocations.
func totalsOf(recent meter.Collector, routes []server.Route) totals {
	t := totals{checkTimes: histogram{}, writeTimes: histogram{}}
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
				into = t.checkTimes
			case "revokd_api_request_seconds":
				switch method := labels["method"]; {
				case method == rpc.RevocationServiceCheckProcedure, method == rpc.RevocationServiceCheckBatchProcedure:
					into = t.checkTimes
				case method == rpc.RevocationServiceUnblockProcedure, isRevocation(routes, method, labels["code"]):
					into = t.writeTimes
				}
			case "process_resident_memory_bytes":
				t.memory = int64(metric.GetGauge().GetValue())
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

// isRevocation reports whether a call of path with the result code is included in the revocation latency. The Detached
// routes are those for OAuth clients and identity providers, which anybody can call. Their invalid requests are left
// out, because many quick refusals would hide slow logouts in the percentiles.
func isRevocation(routes []server.Route, path, code string) bool {
	return slices.ContainsFunc(routes, func(r server.Route) bool {
		return r.Path == path && (r.Revokes || r.Detached && code != "invalid_argument" && code != "unauthenticated")
	})
}

// addChecks counts n checks with this verdict.
func (t *totals) addChecks(verdict string, n uint64) {
	switch verdict {
	case "revoked":
		t.refused += n
	case "unknown":
		t.unknown += n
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

// load returns this node's load history, or fetches that of the node that m names.
func (f *Front) load(ctx context.Context, _ *server.Request, m *pb.LoadRequest) (*pb.LoadResponse, error) {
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
