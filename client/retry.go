package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"connectrpc.com/connect"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

const (
	// attempts is the number of times that a write is tried.
	attempts = 5
	// startAttempts applies once a node has said that it is not ready, because that passes. The default pauses add up to about ten seconds.
	startAttempts = 20
	// doublings limits the growth of the pause, because a caller waits.
	doublings = 3
)

// try calls one node after another, beginning with the one in use. No node gets a second call before each has had one. try stops at the first answer, or at an
// error that another attempt cannot mend. maybeDone says that an earlier call may have been carried out.
func (c *Client) try(ctx context.Context, call func(ctx context.Context, s revokdv1connect.RevocationServiceClient, maybeDone bool) error) error {
	var untried []string
	maybeDone := false
	for attempt, limit := 0, attempts; ; attempt++ {
		if len(untried) == 0 {
			untried = c.addresses(ctx)
		}
		err := errNoAddress
		if len(untried) > 0 {
			if err = call(ctx, c.service(untried[0]), maybeDone); err == nil {
				return nil
			}
			err, untried = fmt.Errorf("%s: %w", untried[0], err), untried[1:]
			if _, answered := receiptIn(err); answered || !retriable(err) && ctx.Err() == nil {
				return err
			}
			detail, _ := detailIn[*revokdv1.ErrorDetail](err)
			var failed *net.OpError
			switch {
			case detail.GetKind() == "not_ready":
				limit = startAttempts
			case errors.As(err, &failed) && failed.Op == "dial": // nothing was sent
			default:
				maybeDone = true
			}
		}
		if attempt+1 == limit || !c.pause(ctx, min(attempt, doublings)) {
			return fmt.Errorf("%w: %w", ErrUnavailable, errors.Join(ctx.Err(), err))
		}
	}
}

var errNoAddress = errors.New("no address: the names of the nodes do not resolve")

// pause waits between two attempts. It returns false if ctx ends first.
func (c *Client) pause(ctx context.Context, attempt int) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(c.backoff(attempt)):
		return true
	}
}

// retriable reports whether another node may accept what one has refused. Queues, disks, rates and quotas are counted on each node. A node that goes away
// during a call can cause any of the other codes.
func retriable(err error) bool {
	switch connect.CodeOf(err) {
	case connect.CodeUnavailable, connect.CodeResourceExhausted, connect.CodeAborted, connect.CodeInternal, connect.CodeUnknown, connect.CodeCanceled, connect.CodeDeadlineExceeded:
		return true
	}
	return false
}
