package transport

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/revokd/revokd/internal/shared/transport/rawsock"
)

const (
	// hedgeEvery is how often an unanswered dial is repeated. The kernel repeats a lost SYN only after a second.
	hedgeEvery = 200 * time.Millisecond
	// hedgeTimeout is the timeout of each extra dial. It is shorter than that of the first dial, so that few sockets
	// are open at a time.
	hedgeTimeout = time.Second
)

// DialPeer is the dial function for connections between nodes, which must recover quickly from packet loss and
// partitions. It does not suit clients: thousands of them would flood a node that is slow to accept.
func DialPeer(ctx context.Context, network, addr string) (net.Conn, error) {
	// Only the first attempt does a DNS lookup. The extra attempts dial the IP address that the first one has tried
	// most recently.
	var resolved atomic.Pointer[string]
	first := net.Dialer{Timeout: dialTimeout, Control: func(_, address string, _ syscall.RawConn) error {
		resolved.Store(&address)
		return nil
	}}
	c, err := hedgedDial(ctx, func(ctx context.Context) (net.Conn, error) {
		return first.DialContext(ctx, network, addr)
	}, func(ctx context.Context) (c net.Conn) {
		if address := resolved.Load(); address != nil {
			c, _ = (&net.Dialer{Timeout: hedgeTimeout}).DialContext(ctx, network, *address)
		}
		return c
	})
	if err != nil {
		return nil, err
	}
	rawsock.LowerRTO(c)
	return c, nil
}

// hedgedDial dials with the function first. While that dial is pending, it starts an extra dial with the function again
// every hedgeEvery; again returns nil on failure. hedgedDial waits for all dials to finish, and returns the connection
// that was established earliest or, if there is none, the error of the first dial.
func hedgedDial(
	ctx context.Context, first func(context.Context) (net.Conn, error), again func(context.Context) net.Conn,
) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	// The first connection wins and cancels the other attempts. Later ones are closed.
	won := make(chan net.Conn, 1)
	offer := func(c net.Conn) {
		if c == nil {
			return
		}
		select {
		case won <- c:
			cancel()
		default:
			_ = c.Close() // nothing has been sent
		}
	}

	var attempts sync.WaitGroup
	attempts.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(hedgeEvery):
				attempts.Go(func() { offer(again(ctx)) })
			}
		}
	})

	c, err := first(ctx)
	offer(c)
	cancel()
	attempts.Wait()
	if len(won) == 0 {
		return nil, err
	}
	return <-won, nil
}
