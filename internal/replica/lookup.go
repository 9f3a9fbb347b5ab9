package replica

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// errBehind means that a node may lack a write that the lookup must see.
var errBehind = errors.New("the node is behind")

// lookupResult is a node's response to a lookup.
type lookupResult struct {
	answers map[revocation.Fingerprint]answer
	header  []byte
}

// lookupRequest asks for the records with these fingerprints, at a node that has the writes that after names.
func (m *mirror) lookupRequest(list []revocation.Fingerprint, after []string) *revokdv1.LookupRequest {
	s := m.snap.Load()
	req := &revokdv1.LookupRequest{KeyId: uint64(s.cluster.ringID), After: after}
	req.Current = m.readsFirst(s, view.CheckOptions{})
	for _, f := range list {
		req.Fingerprints = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(req.Fingerprints, f.Hi), f.Lo)
	}
	return req
}

// lookup asks the nodes, starting with the current one. With an error, the result is that of a node without a quorum,
// if one has answered.
func (m *mirror) lookup(ctx context.Context, req *revokdv1.LookupRequest) (lookupResult, error) {
	select {
	case m.lookups.slots <- struct{}{}:
		defer func() { <-m.lookups.slots }()
	case <-ctx.Done():
		return lookupResult{}, ctx.Err()
	}

	// A lookup during the start may outlast AskTimeout, but must not wait longer for a silent node.
	var lastResort atomic.Pointer[lookupResult]
	retries := nodepool.Read
	retries.HedgeWithin = m.cfg.AskTimeout
	o := nodepool.Call(ctx, m.pool, retries, func(
		ctx context.Context, n nodepool.Node, _ func(),
	) (lookupResult, error) {
		sent := m.elapsed.Mono()
		m.lookups.calls.Add(1)
		res, err := replicationService(n).Lookup(ctx, connect.NewRequest(req))
		if err != nil {
			return lookupResult{}, err
		}
		if len(req.GetAfter()) > 0 && !res.Msg.GetHolds() {
			return lookupResult{}, errBehind
		}
		found, err := resultOf(req, res.Msg, sent)
		if err == nil && res.Msg.GetNoQuorum() {
			lastResort.Store(&found)
			return lookupResult{}, errBehind
		}
		return found, err
	})
	if found := lastResort.Load(); o.Err != nil && found != nil {
		return *found, o.Err
	}
	return o.Value, o.Err
}

// resultOf has an answer for each fingerprint of req. sent is when that was sent, on mirror.elapsed.
func resultOf(req *revokdv1.LookupRequest, m *revokdv1.LookupResponse, sent time.Duration) (lookupResult, error) {
	since := func(age *durationpb.Duration) time.Duration {
		if age == nil || age.CheckValid() != nil {
			return math.MinInt64
		}
		return sent - age.AsDuration()
	}

	// The response lists only the records that exist. The other fingerprints are absent.
	out := make(map[revocation.Fingerprint]answer)
	for b := range slices.Chunk(req.GetFingerprints(), 16) {
		f := revocation.Fingerprint{Hi: binary.BigEndian.Uint64(b), Lo: binary.BigEndian.Uint64(b[8:])}
		out[f] = answer{asked: sent, quorum: since(m.GetQuorumAge()), all: since(m.GetAllAge())}
	}
	for b := m.GetRecords(); len(b) > 0; b = b[revocation.RecordSize:] {
		r, err := revocation.ParseRecord(b)
		if err != nil {
			return lookupResult{}, err
		}
		if a, ok := out[r.Fingerprint]; ok {
			a.record, a.holding = r, revocation.Present
			out[r.Fingerprint] = a
		}
	}
	return lookupResult{out, m.GetHeader()}, nil
}
