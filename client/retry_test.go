package client

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/testkit/sweep"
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
	return nil, unavailableError(n.kind)
}

func unavailableError(kind string) error {
	detail, err := connect.NewErrorDetail(&revokdv1.ErrorDetail{Kind: kind})
	if err != nil {
		return err
	}
	refusal := connect.NewError(connect.CodeUnavailable, errors.New("refused"))
	refusal.AddDetail(detail)
	return refusal
}

// unopenedClient returns a client that has no addresses and runs nothing.
func unopenedClient(t *testing.T, cfg Config) *Client {
	cfg.Addrs = []string{"127.0.0.1:1"}
	if err := cfg.validate(); err != nil {
		t.Fatalf("validate: %v", err)
	}
	cfg.Addrs = nil
	return newClient(cfg)
}

// The last of many addresses is called within half of the caller's time.
func TestSilentNodesShareTheTime(t *testing.T) {
	for _, n := range []int{2, 3, 64} {
		c := unopenedClient(t, Config{})
		for i := range n {
			c.cfg.Addrs = append(c.cfg.Addrs, fmt.Sprint("node:", i))
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		if wait := c.newRetryState(ctx, writeRetries).hedgeDelay * time.Duration(n-1); wait > time.Second/2 {
			t.Errorf("%d nodes: the last one is called after %s", n, wait)
		}
		cancel()
		healthy := c.rankedAddresses()[n-1]
		var running atomic.Int64
		o := callNodes(t.Context(), c, retryPolicy{hedgeDelay: time.Millisecond}, func(ctx context.Context, addr string, _ func()) (int, error) {
			running.Add(1)
			defer running.Add(-1)
			if addr != healthy {
				<-ctx.Done()
			}
			return 0, ctx.Err()
		})
		if o.err != nil || o.addr != healthy || o.hedged || running.Load() != 0 {
			t.Errorf("%d nodes: %+v; %d calls are left", n, o, running.Load())
		}
	}
}

// A node that is only slow is not given up when the next one is called.
func TestSlowNodeMayWin(t *testing.T) {
	c := unopenedClient(t, Config{})
	c.cfg.Addrs, c.node = []string{"slow:1", "frozen:1"}, "slow:1"
	called := make(chan struct{})
	o := callNodes(t.Context(), c, retryPolicy{hedgeDelay: time.Millisecond}, func(ctx context.Context, addr string, _ func()) (int, error) {
		if addr == "frozen:1" {
			close(called)
			<-ctx.Done()
		}
		<-called
		return 0, ctx.Err()
	})
	if o.err != nil || o.addr != "slow:1" || !o.hedged {
		t.Errorf("%+v", o)
	}
}

// A write that a node cannot get confirmed goes to another one, unless the node has reached a majority.
func TestUnconfirmedWriteGoesOn(t *testing.T) {
	confirmedBy := func(n int) error {
		names := []string{"n1", "n2", "n3"}
		detail, err := connect.NewErrorDetail(&revokdv1.Receipt{Confirmed: names[:n], Unconfirmed: names[n:]})
		if err != nil {
			t.Fatalf("connect.NewErrorDetail: %v", err)
		}
		refusal := connect.NewError(connect.CodeDeadlineExceeded, errors.New("too few"))
		refusal.AddDetail(detail)
		return refusal
	}
	invalid := connect.NewError(connect.CodeInvalidArgument, errors.New("refused"))
	for _, test := range []struct {
		name      string
		answers   []error // errSilent: none
		patience  time.Duration
		calls     int64
		confirmed int // by the receipt in the error; 0: success
	}{
		{"cut off", []error{confirmedBy(1), nil, nil}, time.Hour, 2, 0},
		{"cut off, and one is dead", []error{confirmedBy(1), unavailableError(""), nil}, time.Hour, 3, 0},
		{"all are cut off", []error{confirmedBy(1), confirmedBy(1), confirmedBy(1)}, time.Hour, 3, 1},
		{"the others refuse", []error{confirmedBy(1), unavailableError("not_ready"), invalid}, time.Hour, 3, 1},
		{"the others are frozen", []error{confirmedBy(1), errSilent, errSilent}, time.Millisecond, 3, 1},
		{"a majority is too few", []error{confirmedBy(2), nil, nil}, time.Hour, 1, 2},
	} {
		c := unopenedClient(t, Config{})
		c.cfg.Addrs = []string{"a:1", "b:1", "c:1"}
		order := c.rankedAddresses()
		var calls atomic.Int64
		o := callNodes(t.Context(), c, retryPolicy{hedgeDelay: test.patience}, func(ctx context.Context, addr string, _ func()) (int, error) {
			calls.Add(1)
			err := test.answers[slices.Index(order, addr)]
			if errors.Is(err, errSilent) {
				<-ctx.Done()
			}
			return 0, err
		})
		r, _ := receiptIn(o.err)
		if calls.Load() != test.calls || len(r.Confirmed) != test.confirmed || test.confirmed == 0 && o.err != nil {
			t.Errorf("%s: %d calls: %v", test.name, calls.Load(), o.err)
		}
	}
}

func TestWriteFindsANode(t *testing.T) {
	t.Parallel()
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
		{"one of seven works", []*refusingNode{broken(), broken(), broken(), broken(), broken(), broken(), {}}, nil, 7},
		{"none works", []*refusingNode{broken(), broken()}, ErrUnavailable, 5},
		{"the only node starts", []*refusingNode{{kind: "not_ready", refusals: 19}}, nil, 20},
		{"one of three starts", []*refusingNode{broken(), broken(), {kind: "not_ready", refusals: 5}}, nil, 18},
		{"the start does not end", []*refusingNode{{kind: "not_ready", refusals: always}}, ErrUnavailable, 20},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := unopenedClient(t, Config{MinBackoff: time.Nanosecond, MaxBackoff: time.Nanosecond})
			c.http = &http.Client{}
			for _, n := range test.nodes {
				_, handler := revokdv1connect.NewRevocationServiceHandler(n)
				server := httptest.NewServer(handler)
				t.Cleanup(server.Close)
				c.cfg.Addrs = append(c.cfg.Addrs, server.Listener.Addr().String())
			}
			c.node = c.cfg.Addrs[0]
			for range sweep.Size(t, 6, 30) { // the order of the other nodes is random
				c.nodes.seed = maphash.MakeSeed()
				patient := retryPolicy{hedgeDelay: time.Hour}
				err := callNodes(t.Context(), c, patient, func(ctx context.Context, addr string, _ func()) (*writeResponse, error) {
					return c.service(addr).Revoke(ctx, connect.NewRequest(&revokdv1.RevokeRequest{}))
				}).err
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
	c := unopenedClient(t, Config{MinBackoff: time.Hour, MaxBackoff: time.Hour})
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
