package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
)

// replicas are the Go clients in a process of a crowd.
type replicas struct {
	mu  sync.Mutex // guards all while they are opened
	all []*client.Client

	dials, refused atomic.Int64
}

// goodToken is never revoked. Its ids are beyond those of newID, which counts anew in each process.
var goodToken = sync.OnceValues(func() (*revocation.Claims, error) {
	return revocation.ParseClaims(login{id(1 << 50), id(1<<50 + 1), id(1<<50 + 2)}.payload())
})

// add opens a client, which need not be ready yet.
func (r *replicas) add(ctx context.Context, url string) (*client.Client, error) {
	cfg, dialer := applicationConfig(url), net.Dialer{Timeout: 3 * time.Second} // as the client's own
	cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		r.dials.Add(1)
		return dialer.DialContext(ctx, network, addr)
	}
	c, err := client.Open(ctx, cfg)
	if err != nil {
		return nil, err
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.all = append(r.all, c)
	return c, nil
}

// open returns when one more client is ready.
func (r *replicas) open(url string) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	c, err := r.add(ctx, url)
	if err != nil {
		return err
	}
	return c.Ready(ctx)
}

// openAndCheck is open for a service that gets a request each second from its start.
func (r *replicas) openAndCheck(url string) error {
	good, err := goodToken()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	c, err := r.add(ctx, url)
	if err != nil {
		return err
	}

	go func() {
		for requests := time.Tick(time.Second); ; <-requests {
			r.check(c, good)
		}
	}()
	if err := c.Ready(ctx); err != nil {
		return fmt.Errorf("a replica is not ready after %s: %w", startTimeout, err)
	}
	return nil
}

func (r *replicas) check(c *client.Client, good *revocation.Claims) {
	if err := c.Allow(good); err != nil && r.refused.Add(1) == 1 {
		fmt.Fprintf(os.Stderr, "      the first good token that a process has refused: %.300v\n", err)
	}
}

// startChecks returns after the first check of each client. The later ones come in a few groups, because a timer for
// each client would add to their idle CPU time.
func (r *replicas) startChecks() error {
	good, err := goodToken()
	if err != nil {
		return err
	}
	for _, c := range r.all {
		r.check(c, good)
	}

	const groups = 10
	go func() {
		for group, ticks := 0, time.Tick(time.Second/groups); ; group = (group + 1) % groups {
			<-ticks
			for i := group; i < len(r.all); i += groups {
				r.check(r.all[i], good)
			}
		}
	}()
	return nil
}

func (r *replicas) expect(a *arrivals) error {
	for _, id := range a.ids {
		claims, err := revocation.ParseClaims(login{id, id, id}.payload())
		if err != nil {
			return err
		}
		for _, c := range r.all {
			c.OnRevoked(claims, func(revocation.Verdict) { a.saw(id) })
		}
	}
	return nil
}
