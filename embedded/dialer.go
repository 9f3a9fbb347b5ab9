package embedded

import (
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"time"
)

// dialer opens the client's connections, and closes them when a secret has been removed from the cluster secret file.
// The other end of an open connection may have proved its identity with that secret.
type dialer struct {
	mu   sync.Mutex
	open map[*conn]struct{}
}

func newDialer() *dialer { return &dialer{open: map[*conn]struct{}{}} }

func (d *dialer) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	raw, err := (&net.Dialer{Timeout: 3 * time.Second}).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	c := &conn{raw, d}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.open[c] = struct{}{}
	return c, nil
}

func (d *dialer) closeAll() {
	d.mu.Lock()
	open := slices.Collect(maps.Keys(d.open))
	d.mu.Unlock()
	for _, c := range open {
		_ = c.Close() // the client notices it, and connects again
	}
}

type conn struct {
	net.Conn
	of *dialer
}

func (c *conn) Close() error {
	c.of.mu.Lock()
	delete(c.of.open, c)
	c.of.mu.Unlock()
	return c.Conn.Close()
}
