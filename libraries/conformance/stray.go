package main

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/revokd/revokd/internal/testkit/oracle"
)

// stray tests a URL that lists a single node beside the nodes of a cluster, as when a machine is replaced and --join is
// forgotten. That node is ready and empty.
func (s *suite) stray() (string, error) {
	c, err := startCluster(oracle.NewHistory(2, 0), nil)
	defer c.close()
	if err != nil {
		return "", err
	}

	single, err := c.newNode(4)
	if err != nil {
		return "", err
	}
	single.alone = true
	if err := c.start(single); err != nil {
		return "", err
	}
	defer c.kill(single)

	// Revoke a token in the cluster. Its verdict then shows whether the cluster or the single node has answered.
	revoked, first := c.newToken("ann", "s"), c.nodes[0]
	if _, err := c.write(first, oracle.Admin, &oracle.Request{Action: oracle.Revoke, Token: revoked}); err != nil {
		return "", err
	}
	if err := until(func() error { return c.expect(single, revoked, "", "active") }); err != nil {
		return "", err
	}

	// logout writes through the library. The write must reach one node and not the other.
	logout := func(has, lacks *node) error {
		t := c.newToken("bob", "t")
		r, err := s.library.do("write", object{"kind": "token", "token": t.Text})
		err = cmp.Or(err, c.expect(has, t, r.After, "revoked"), s.expect(t, "revoked", ""))
		if err != nil || lacks == nil {
			return err
		}
		return c.expect(lacks, t, "", "active")
	}

	// Each step continues with the nodes and the client that the previous one has left.
	steps := []struct {
		name string
		play func() error
	}{
		{"the stray node is first", func() error {
			url := c.url([]string{single.api, first.api, c.nodes[1].api})
			return cmp.Or(s.create(url), s.expect(revoked, "revoked", ""), s.create(url), logout(first, single))
		}},
		{"the stray node is last", func() error {
			url := c.url([]string{first.api, c.nodes[1].api, single.api})
			return cmp.Or(s.create(url), logout(first, single), s.expect(revoked, "revoked", ""))
		}},
		{"only the stray node is left", func() error {
			for _, n := range c.nodes {
				c.kill(n)
			}
			t := c.newToken("cem", "u")
			r, err := s.library.await(s.library.send("write", object{"kind": "token", "token": t.Text}))
			if err == nil && !strings.Contains(r.Error, "--join") {
				err = fmt.Errorf("the error of a write is %q", r.Error)
			}
			return cmp.Or(err, s.expect(t, "unknown", "--join"), c.expect(single, t, "", "active"))
		}},
		{"a single node has two addresses", func() error {
			p, err := startProxy(single.host, func() string { return single.api })
			if err != nil {
				return err
			}
			defer p.close()
			url := c.url([]string{single.api, p.listener.Addr().String()})
			return cmp.Or(s.create(url), logout(single, nil))
		}},
		{"the peers of a first node do not run yet", func() error {
			url := c.url([]string{first.api, single.api, c.nodes[1].api})
			return cmp.Or(s.create(url), s.expect(revoked, "active", ""), logout(single, nil))
		}},
		{"the cluster comes up later", func() error {
			for _, n := range c.nodes {
				if err := c.start(n); err != nil {
					return err
				}
			}
			rejects := func() error { return s.expect(revoked, "revoked", "") }
			return cmp.Or(c.ready(), until(rejects), logout(first, single))
		}},
	}

	for _, step := range steps {
		if err := step.play(); err != nil {
			return "", fmt.Errorf("%s: %w", step.name, err)
		}
	}
	_, err = s.library.do("close", nil)
	return "no verdict or receipt of a stray node, and a first single node serves", err
}
