package connectapi

import (
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/shared/wire"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// Limits of requests that are not in the schema.
const (
	MaxKey          = 64 // bytes of an idempotency key
	maxAckTimeout   = 30 * time.Second
	maxMaxStaleness = time.Hour
)

// Named returns a write request for the tokens that either m or w selects. If they are invalid, the result has Err set.
func Named(m *pb.Match, w *pb.Who) (o service.WriteRequest) {
	switch {
	case m != nil && w != nil:
		o.Err = refusal.Bad("who", "conflict", "", "either a match or who")
	case w != nil:
		who, err := wire.Who(w)
		o.Target = service.ByWho
		o.Who = &who
		o.Err = err
	default:
		o.Target = service.ByMatch
		o.Match, o.Err = wire.Match(m)
	}

	// The audit log normally takes the claim names from o.Match. An invalid request has none, so list them separately.
	if o.Err != nil {
		o.ClaimNames = slices.AppendSeq(slices.Collect(maps.Keys(m.GetClaims())), maps.Keys(m.GetIntegers()))
		o.ClaimNames = slices.AppendSeq(o.ClaimNames, maps.Keys(m.GetBooleans()))
	}
	return o
}

// Freshness returns the staleness limits that a check asks for.
func Freshness(m *pb.CheckRequest) (f service.Freshness, err error) {
	switch m.GetFreshness() {
	case pb.Freshness_FRESHNESS_UNSPECIFIED:
	case pb.Freshness_FRESHNESS_ANY:
		f.Freshness = view.Any
	case pb.Freshness_FRESHNESS_QUORUM:
		f.Freshness = view.Quorum
	case pb.Freshness_FRESHNESS_ALL:
		f.Freshness = view.All
	case pb.Freshness_FRESHNESS_NOW:
		f.Freshness = view.Now
	default:
		return f, refusal.Bad("freshness", "out_of_range", "integer",
			"FRESHNESS_ANY, FRESHNESS_QUORUM, FRESHNESS_ALL or FRESHNESS_NOW")
	}

	f.MaxStaleness, err = Duration("max_staleness", m.GetMaxStaleness(), maxMaxStaleness)
	return f, err
}

var ackFromProto = map[pb.AckLevel]node.Ack{
	pb.AckLevel_ACK_LEVEL_UNSPECIFIED: node.AckDefault, pb.AckLevel_ACK_LEVEL_LOCAL: node.AckLocal,
	pb.AckLevel_ACK_LEVEL_QUORUM: node.AckQuorum, pb.AckLevel_ACK_LEVEL_ALL: node.AckAll,
}

// WriteOptions validates the options of a write, and converts them from protobuf.
func WriteOptions(m *pb.WriteOptions) (o service.Options, err error) {
	ack, known := ackFromProto[m.GetAck()]
	o.Ack = ack
	o.Confirmation = m.GetConfirmation()
	o.IdempotencyKey = m.GetIdempotencyKey()
	switch {
	case !known:
		err = refusal.Bad("options.ack", "out_of_range", "integer",
			"ACK_LEVEL_LOCAL, ACK_LEVEL_QUORUM or ACK_LEVEL_ALL")
	case len(o.IdempotencyKey) > MaxKey:
		err = refusal.Bad("options.idempotency_key", "too_large", "string", "at most 64 bytes")
	default:
		o.AckTimeout, err = Duration("options.ack_timeout", m.GetAckTimeout(), maxAckTimeout)
	}
	return o, err
}

// Count returns an error if a message has fewer than least items, or more than [service.MaxWrites].
func Count(items, least int) error {
	if items < least || items > service.MaxWrites {
		return node.ErrTooMany
	}
	return nil
}

// Positions converts the replication log positions of a receipt from protobuf.
func Positions(list []*pb.Position) (at []service.Position) {
	for _, p := range list {
		at = append(at, service.Position{Origin: replication.OriginID(p.GetOrigin()), Number: p.GetNumber()})
	}
	return at
}

// Millis converts t to Unix milliseconds, or returns 0 for nil. It rounds up, which is the safe direction: a cutoff
// revokes more, and a record expires later. field names t in errors.
func Millis(field string, t *timestamppb.Timestamp) (int64, error) {
	ms := t.GetSeconds()*1000 + (int64(t.GetNanos())+999_999)/1_000_000
	switch {
	case t == nil:
	case t.CheckValid() != nil:
		return 0, refusal.Bad(field, "malformed", "timestamp", "a time between the years 1 and 9999")
	case ms <= 0:
		return 0, refusal.Bad(field, "out_of_range", "timestamp", "a time after 1970")
	}
	return ms, nil
}

// Duration converts d, which must be positive and no longer than most. It returns 0 for nil.
func Duration(field string, d *durationpb.Duration, most time.Duration) (time.Duration, error) {
	if d != nil && (d.CheckValid() != nil || d.AsDuration() <= 0 || d.AsDuration() > most) {
		return 0, refusal.Bad(field, "out_of_range", "duration", "above 0 and at most "+most.String())
	}
	return d.AsDuration(), nil
}
