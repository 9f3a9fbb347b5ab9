package relay

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"time"
	"unicode/utf8"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/connectapi"
	"github.com/revokd/revokd/internal/inside"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/service"
	pb "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// Write is [service.Writer.Write] for the revocations of the Redis front. A result has only what that front shows.
func (f *Front) Write(
	ctx context.Context, _ service.Call, orders []service.Order, o service.Options,
) (results []service.Result, receipt service.Receipt, err error) {
	ctx, cancel := context.WithTimeout(ctx, f.server.Limits.Deadline)
	defer cancel()
	results = make([]service.Result, len(orders))
	var items []*pb.RevokeRequest
	var index []int
	for i := range orders {
		item, err := itemOf(&orders[i])
		if results[i].Err = err; err == nil {
			items, index = append(items, item), append(index, i)
		}
	}
	for len(items) > 0 {
		n := f.fitting(items)
		answer, err := f.batch(ctx, items[:n], o.Patient && o.NoAfter)
		if err != nil {
			return results, receipt, plain(err)
		}
		for i, r := range answer.GetResults() {
			results[index[i]] = resultOf(r)
		}
		if r := answer.GetReceipt(); r != nil {
			if receipt.After != "" {
				receipt.After += ","
			}
			receipt.Confirmed, receipt.After = r.GetConfirmed(), receipt.After+r.GetAfter()
		}
		items, index = items[n:], index[n:]
	}
	return results, receipt, nil
}

// Refused does nothing, because a sidecar has no audit.
func (*Front) Refused(context.Context, service.Call, error) {}

// fitting returns how many of the first items fit into one message.
func (f *Front) fitting(items []*pb.RevokeRequest) int {
	const framing = 8
	room := f.server.Limits.Batch
	for i, item := range items {
		if room -= proto.Size(item) + framing; room < 0 {
			return max(i, 1)
		}
	}
	return len(items)
}

// batch writes items. If they are patient and exceed the rate of the sidecar, they go as a stream, which has a higher
// rate and waits for it. Their results then have nothing but the errors.
func (f *Front) batch(ctx context.Context, items []*pb.RevokeRequest, patient bool) (*pb.RevokeBatchResponse, error) {
	o := f.ask(ctx, inside.Nodes.Write, func(ctx context.Context, n inside.Node, alive func()) (any, error) {
		items := items // attempts may run at the same time
		res, err := api(n).RevokeBatch(ctx, connect.NewRequest(&pb.RevokeBatchRequest{Items: items}))
		if connectapi.TooNew(err) {
			items = withoutWords(items)
			res, err = api(n).RevokeBatch(ctx, connect.NewRequest(&pb.RevokeBatchRequest{Items: items}))
		}
		switch {
		case patient && tooFast(res, err):
			return streamTo(ctx, n, items, alive)
		case err != nil:
			return nil, err
		case len(res.Msg.GetResults()) != len(items):
			return nil, errCount
		}
		return res.Msg, nil
	})
	answer, _ := o.Value.(*pb.RevokeBatchResponse)
	delay(answer, o.Later)
	return answer, f.settle(ctx, &o, answer.GetReceipt())
}

// withoutWords is for a node of an earlier release, which stores no values. Keys with a word such as true do without:
// they get --redis-value. The node refuses the others.
func withoutWords(items []*pb.RevokeRequest) []*pb.RevokeRequest {
	items = slices.Clone(items)
	for i, m := range items {
		if a := m.GetAttachment(); a.GetExtend() || len(a.GetUsual()) > 0 {
			items[i] = proto.CloneOf(m)
			items[i].Attachment = nil
		}
	}
	return items
}

var errCount = errors.New("the node has not answered for every item")

func tooFast(res *connect.Response[pb.RevokeBatchResponse], err error) bool {
	if err != nil {
		return detailIn[*pb.ErrorDetail](err).GetKind() == "rate"
	}
	return slices.ContainsFunc(res.Msg.GetResults(), func(r *pb.RevokeResult) bool {
		return r.GetError().GetDetail().GetKind() == "rate"
	})
}

func streamTo(ctx context.Context, n inside.Node, items []*pb.RevokeRequest, alive func()) (any, error) {
	stream := api(n).RevokeStream(ctx)
	defer stream.CloseResponse()
	_ = stream.Send(&pb.RevokeStreamRequest{Items: items}) // Receive has the error
	_ = stream.CloseRequest()
	answer, acknowledged := &pb.RevokeBatchResponse{Results: make([]*pb.RevokeResult, len(items))}, 0
	for {
		alive()
		m, err := stream.Receive()
		switch {
		case err == nil:
		case !finished(err):
			return nil, err
		case acknowledged != len(items):
			return nil, errCount
		default:
			return answer, nil
		}
		for _, e := range m.GetErrors() {
			if e.GetIndex() < 0 || e.GetIndex() >= int64(len(items)) {
				return nil, errCount
			}
			answer.Results[e.GetIndex()] = &pb.RevokeResult{Error: e.GetError()}
		}
		answer.Receipt, acknowledged = m.GetReceipt(), int(m.GetAcknowledged())
	}
}

// finished reports whether a node has ended its stream without an error. A broken stream can match io.EOF too.
func finished(err error) bool {
	return errors.Is(err, io.EOF) && connect.CodeOf(err) == connect.CodeUnknown
}

var scopes = map[service.Scope]pb.Scope{
	service.ScopeToken: pb.Scope_SCOPE_TOKEN, service.ScopeSession: pb.Scope_SCOPE_SESSION,
	service.ScopeUser: pb.Scope_SCOPE_SUBJECT,
}

func itemOf(o *service.Order) (*pb.RevokeRequest, error) {
	m := &pb.RevokeRequest{Scope: scopes[o.Scope], Reason: pb.Reason(o.Reason)}
	if o.ExpiresAt != 0 {
		m.ExpiresAt = timestamppb.New(time.UnixMilli(o.ExpiresAt))
	}
	if o.IssuedBefore != 0 {
		m.IssuedBefore = timestamppb.New(time.UnixMilli(o.IssuedBefore))
	}
	m.Attachment = connectapi.Attachment(o.Attachment)
	switch {
	case o.Err != nil:
		return nil, o.Err
	case o.Target == service.ByToken && !utf8.ValidString(o.Token): // no message can carry it
		_, err := revocation.Clean("token", o.Token)
		return nil, cmp.Or(err, refusal.Bad("token", "malformed", "string", "must be valid UTF-8"))
	case o.Target == service.ByToken:
		m.Target = &pb.RevokeRequest_Token{Token: o.Token}
	case o.Target == service.ByWho:
		m.Target = &pb.RevokeRequest_Who{Who: whoOf(o.Who)}
	default:
		m.Target = &pb.RevokeRequest_Match{Match: matchOf(o.Match)}
	}
	return m, nil
}

// text returns a value of an order. Those of the Redis front are all texts.
func text(v revocation.Value) string {
	s, _ := v.AsString()
	return s
}

func matchOf(m revocation.Match) *pb.Match {
	claims := map[string]string{}
	for _, name := range m.Names() {
		v, _ := m.Get(name)
		claims[name] = text(v)
	}
	return &pb.Match{Claims: claims}
}

func whoOf(w *revocation.Who) *pb.Who {
	m := &pb.Who{User: text(w.User), Session: text(w.Session), Client: text(w.Client), Tenant: text(w.Tenant)}
	if issuer, ok := w.Issuer.AsString(); ok {
		m.Issuer = &issuer
	}
	if len(w.Match.Names()) > 0 {
		m.Match = matchOf(w.Match)
	}
	return m
}

func resultOf(r *pb.RevokeResult) service.Result {
	if e := r.GetError(); e != nil {
		return service.Result{Err: refusal.Passed(refusalOf(e.GetCode(), e.GetMessage(), e.GetDetail()))}
	}
	return connectapi.ResultOf(r.GetResponse())
}
