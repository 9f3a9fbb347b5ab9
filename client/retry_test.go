package client

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/clock"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Another attempt is made where another node, or the same one later, may take what one has not.
func TestRetriable(t *testing.T) {
	for _, test := range []struct {
		code connect.Code
		kind string
		want bool
	}{
		{connect.CodeUnavailable, "not_ready", true},
		{connect.CodeUnknown, "", true},
		{connect.CodeResourceExhausted, "busy", true},
		{connect.CodeResourceExhausted, "disk_full", true},
		{connect.CodeResourceExhausted, "rate", true},
		{connect.CodeResourceExhausted, "quota", true},
		{connect.CodeResourceExhausted, "shapes", true},
		{connect.CodeInvalidArgument, "out_of_range", false},
		{connect.CodePermissionDenied, "", false},
	} {
		err := connect.NewError(test.code, errors.New("refused"))
		if test.kind != "" {
			d, failed := connect.NewErrorDetail(&revokdv1.ErrorDetail{Kind: test.kind})
			if failed != nil {
				t.Fatal(failed)
			}
			err.AddDetail(d)
		}
		if got := retriable(err); got != test.want {
			t.Errorf("%v %s: %v", test.code, test.kind, got)
		}
	}
}

// refusingNode refuses a number of writes as unavailable, and takes the later ones.
type refusingNode struct {
	revokdv1connect.UnimplementedRevocationServiceHandler
	kind     string
	refusals int64
	calls    atomic.Int64
}

func (n *refusingNode) Revoke(context.Context, *connect.Request[revokdv1.RevokeRequest]) (*connect.Response[revokdv1.RevokeResponse], error) {
	if n.calls.Add(1) > n.refusals {
		return connect.NewResponse(&revokdv1.RevokeResponse{}), nil
	}
	return nil, unavailable(n.kind)
}

func unavailable(kind string) error {
	detail, err := connect.NewErrorDetail(&revokdv1.ErrorDetail{Kind: kind})
	if err != nil {
		return err
	}
	refusal := connect.NewError(connect.CodeUnavailable, errors.New("refused"))
	refusal.AddDetail(detail)
	return refusal
}

func TestWriteFindsANode(t *testing.T) {
	const always = 1000
	broken := func() *refusingNode { return &refusingNode{kind: "disk", refusals: always} }
	for _, test := range []struct {
		name  string
		nodes []*refusingNode
		want  error
		most  int64 // calls
	}{
		{"one of three works", []*refusingNode{broken(), broken(), {}}, nil, 3},
		{"one of five works", []*refusingNode{broken(), broken(), broken(), broken(), {}}, nil, 5},
		{"none works", []*refusingNode{broken(), broken()}, ErrUnavailable, 5},
		{"the only node starts", []*refusingNode{{kind: "not_ready", refusals: 19}}, nil, 20},
		{"one of three starts", []*refusingNode{broken(), broken(), {kind: "not_ready", refusals: 5}}, nil, 18},
		{"the start does not end", []*refusingNode{{kind: "not_ready", refusals: always}}, ErrUnavailable, 20},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := &Client{cfg: Config{MinBackoff: time.Nanosecond, MaxBackoff: time.Nanosecond}, http: &http.Client{}}
			for _, n := range test.nodes {
				_, handler := revokdv1connect.NewRevocationServiceHandler(n)
				server := httptest.NewServer(handler)
				t.Cleanup(server.Close)
				c.cfg.Addrs = append(c.cfg.Addrs, server.Listener.Addr().String())
			}
			c.node = c.cfg.Addrs[0]
			for range 30 { // the order of the other nodes is random
				err := c.try(t.Context(), func(ctx context.Context, s revokdv1connect.RevocationServiceClient, _ bool) error {
					_, err := s.Revoke(ctx, connect.NewRequest(&revokdv1.RevokeRequest{}))
					return err
				})
				var calls int64
				for _, n := range test.nodes {
					calls += n.calls.Swap(0)
				}
				if !errors.Is(err, test.want) || calls > test.most {
					t.Fatalf("%d calls: %v", calls, err)
				}
			}
		})
	}
}

// While no name resolves, the client says so and pauses like after any other failure.
func TestFollowWithoutAddress(t *testing.T) {
	c := &Client{cfg: Config{MinBackoff: time.Hour, MaxBackoff: time.Hour, clock: clock.System()}, log: hclog.NewNullLogger()}
	go c.follow(t.Context())
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); time.Sleep(time.Millisecond) { // nothing signals a new error
		c.mu.Lock()
		err := c.lastError
		c.mu.Unlock()
		if errors.Is(err, errNoAddress) {
			return
		}
	}
	t.Error("the client does not name the cause")
}
