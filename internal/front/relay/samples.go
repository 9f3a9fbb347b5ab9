package relay

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/internal/service"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// A node estimates the effect of a dry run of a revocation from the tokens that it has recently checked. Sidecars
// answer checks themselves, so the node would see no tokens. Each sidecar therefore forwards a sample of its checks,
// rate-limited by a token bucket.
const (
	sampleBurst   = 32              // the most checks that may be sampled in a burst
	sampleEvery   = time.Second     // how often the bucket gains one sample
	sampleTimeout = 2 * time.Second // the time limit for sending samples to the nodes
)

// sampleQueue holds the sampled checks until [Front.Run] sends them.
type sampleQueue struct {
	budget  *atomic.Int32 // the token bucket: how many checks may be sampled now
	pending chan *pb.CheckRequest
}

func newSampleQueue() sampleQueue {
	s := sampleQueue{new(atomic.Int32), make(chan *pb.CheckRequest, sampleBurst)}
	s.budget.Store(sampleBurst)
	return s
}

// Sample queues the check of a verified token for the nodes, if the rate allows. The nodes get the claims without the
// signature.
func (f *Front) Sample(s service.Sample) {
	if budget := f.samples.budget; budget.Load() <= 0 || budget.Add(-1) < 0 {
		return
	}

	m, ok := s.Message.(*pb.CheckRequest)
	if ok {
		m = proto.CloneOf(m)
	} else {
		payload, kid := s.Token()
		m = &pb.CheckRequest{Subject: &pb.CheckRequest_Payload{Payload: payload}, KeyId: &kid}
	}

	select {
	case f.samples.pending <- m:
	default: // the queue is full: drop the sample
	}
}

// Run sends the checks that [Front.Sample] has queued, until ctx is done. Every node gets them, because any node may
// have to estimate the effect of the next write.
func (f *Front) Run(ctx context.Context) {
	tick := time.NewTicker(sampleEvery)
	defer tick.Stop()

	s := &f.samples
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			s.budget.Store(min(max(s.budget.Load(), 0)+1, sampleBurst))
		case first := <-s.pending:
			items := []*pb.CheckRequest{first}
			for range len(s.pending) {
				items = append(items, <-s.pending)
			}
			f.sendSamples(ctx, items)
		}
	}
}

// sendSamples sends sampled checks to all nodes, and ignores the responses.
func (f *Front) sendSamples(ctx context.Context, items []*pb.CheckRequest) {
	nodes := f.nodes()
	if nodes == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()

	var calls sync.WaitGroup
	defer calls.Wait()
	for _, n := range nodes.Nodes(ctx) {
		calls.Go(func() { // errors do not matter, because more samples follow
			_, _ = nodeClient(n).CheckBatch(ctx, connect.NewRequest(&pb.CheckBatchRequest{Items: items}))
		})
	}
}
