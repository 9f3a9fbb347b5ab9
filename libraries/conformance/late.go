package main

import (
	"cmp"
	"errors"
	"net"
	"time"

	"github.com/revokd/revokd/internal/testkit/oracle"
)

// late delays a revocation until the library has succeeded at another node and the user has logged in again. The
// abandoned request must not end that login.
func (s *suite) late() (string, error) {
	c, err := startCluster(oracle.NewHistory(2, 0), nil)
	defer c.close()
	if err != nil {
		return "", err
	}

	host, _, _ := net.SplitHostPort(c.nodes[0].api)
	p, err := startProxy(host, func() string { return c.nodes[0].api })
	if err != nil {
		return "", err
	}
	defer p.close()

	return "no abandoned request ends the next login", s.abandon(c, p)
}

// abandon has p hold back a write until the library has repeated it at the second node. The library computes the
// write's deadline from the node's time, which it learns from an earlier check.
func (s *suite) abandon(c *cluster, p *proxy) error {
	user, url := "late", c.url([]string{p.listener.Addr().String(), c.nodes[1].api})
	if _, err := s.library.do("create", object{"url": url, "frozen": false, "follower": false}); err != nil {
		return err
	}
	old := c.newToken(user, "s")
	if err := cmp.Or(c.ready(), s.expect(old, "active", "")); err != nil { // the check opens the connection
		return err
	}

	// Revoke the user, log in again, and only then let the first request reach its node.
	delay := &delay{release: make(chan struct{})}
	p.delay.Store(delay)
	_, err := s.library.do("write", object{"kind": "user", "user": user, "issuer": c.issuer()})
	time.Sleep(3 * time.Second) // newToken backdates iat by up to 3 s, and the login must be after the cutoff
	login := c.newToken(user, "t")
	p.delay.Store(nil)
	close(delay.release)
	if err == nil && !delay.holding.Load() {
		err = errors.New("the library has not sent it")
	}

	time.Sleep(time.Second) // give the node time to apply the request by mistake
	_, closing := s.library.do("close", nil)
	return cmp.Or(err, c.expect(c.nodes[0], old, "", "revoked"), c.expect(c.nodes[0], login, "", "active"), closing)
}
