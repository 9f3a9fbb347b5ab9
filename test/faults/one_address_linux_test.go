//go:build long

package faults_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	replica "github.com/revokd/revokd/client"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

// TestOneAddress: the Go client, a sidecar and the libraries leave a node that has lost its peers as soon behind a
// balancer as with the address of each node. When all nodes lag they stay calm, get verdicts until the nodes are
// stale, and can fail open.
func TestOneAddress(t *testing.T) {
	for _, name := range []string{"", "haproxy", "caddy"} {
		t.Run("balancer="+name, func(t *testing.T) {
			t.Setenv(balancerVariable, name)
			s := newLibrarySite(t, 3, 1)
			s.gatherAt(s.Nodes[0])
			ctx := s.watch()
			for i, a := range s.apps {
				s.working.Go(func() { s.checks(ctx, a, rand.New(rand.NewPCG(s.seed, uint64(i)))) })
			}
			p := programme{rounds: 1, nodes: 3, setbacks: []setback{{"partition/peers", s.loseNode}}}
			_, calls := s.endure(p, rand.New(rand.NewPCG(s.seed, 0)), func() []*harness.Member { return s.Nodes[:1] })
			s.must(calls.Valid())
			s.loseQuorum()
		})
	}
}

// gatherAt starts an application of each kind while they can reach only one node.
func (s *librarySite) gatherAt(m *harness.Member) {
	s.T.Helper()
	_, others := s.sides([]*harness.Member{m})
	heal := cut(deaf([]*netlab.Host{s.near}, others))
	s.follow("go-full", s.near, replica.Full)
	s.follow("go-filter", s.near, replica.Filter)
	s.apps = append(s.apps, &caller{endpoint: s.startSidecar(), name: "sidecar"})
	for i, command := range s.commands {
		p := s.launch(command, fmt.Sprint(i), s.near)
		s.apps = append(s.apps, &caller{endpoint: p, name: p.name})
	}
	s.answer()
	heal()
	time.Sleep(2 * time.Second) // in which the balancer finds the other nodes
	if got := s.followers()[m.Name]; got != 3 {
		s.T.Fatalf("%s has %d of the 3 replicas", m.Name, got)
	}
}

// cut makes hosts drop packets until heal is called, which reports whether they have dropped any.
func cut(rules map[*netlab.Host][]string) (heal func() bool) {
	for h, list := range rules {
		h.Drop(list...)
	}
	return func() bool {
		dropped := 0
		for h := range rules {
			dropped += h.Heal()
			h.Drop()
		}
		return dropped > 0
	}
}

// loseNode partitions the victim from its peers, which revoke a token that all applications have just accepted.
func (s *librarySite) loseNode(_ *site, victims []*harness.Member) bool {
	const id = "lost"
	for _, a := range s.apps {
		if v, err := s.verdict(a, id); v != revocation.Active {
			s.T.Fatalf("%s: a good token is %s: %v", a.name, v, err)
		}
	}
	heal := cut(apart(s.sides(victims)))
	_, err := s.Revoke(s.T.Context(), s.Nodes[1], id, nil)
	s.must(err)
	revoked := time.Now()
	var running sync.WaitGroup
	for _, a := range s.apps {
		running.Go(func() {
			for began := revoked; ; began = time.Now() {
				v, err := s.verdict(a, id)
				if v == revocation.Revoked {
					took := time.Since(revoked).Round(time.Millisecond)
					s.T.Logf("one address: %s has rejected the token after %s", a.name, took)
					return
				}
				if began.Sub(revoked) > libraryBound {
					s.T.Errorf("%s: after %s the token is still %s: %v", a.name, libraryBound, v, err)
					return
				}
				time.Sleep(libraryPause) // the rate of the load
			}
		})
	}
	time.Sleep(s.outlast) // an application that stays with the victim rejects good tokens by then
	running.Wait()
	return heal()
}

// loseQuorum partitions each node from all others until they have long been stale. Applications check a token all the
// time meanwhile.
func (s *librarySite) loseQuorum() {
	const (
		length = 2 * libraryStaleness
		// calmRate is the number of connections that an application may open in a second. It makes twenty checks.
		calmRate = 3
	)
	t := s.T
	t.Helper()
	cfg := s.clientConfig(s.near, "fails-open", replica.Full)
	cfg.OnUnknown = replica.Allow()
	anyAge := s.plainCaller(cfg, revokdv1.Freshness_FRESHNESS_ANY)
	plain := s.plainCaller(cfg, revokdv1.Freshness_FRESHNESS_UNSPECIFIED)
	// A replica that goes from node to node, also behind a balancer, reaches a quorum by itself and needs no policy.
	cfg.Addrs = []string{s.hosts[s.Nodes[0]].At(7950)}
	lenient := harness.OpenReplica(t, cfg)
	s.must(errors.Join(anyAge(), plain()))

	rules := map[*netlab.Host][]string{}
	for _, m := range s.Nodes {
		one, others := s.sides([]*harness.Member{m})
		maps.Copy(rules, deaf(one, others))
	}
	heal := cut(rules)
	before, end := s.connections(), time.Now().Add(length)
	fresh := func() bool { return length-time.Until(end) < libraryStaleness-3*time.Second } // views predate the cut
	var checking sync.WaitGroup
	repeat := func(name string, check func() error) {
		checking.Go(func() {
			for ; time.Now().Before(end); time.Sleep(requestPause) { // the rate of the load
				if err := check(); err != nil {
					t.Errorf("%s, %s after the loss of the quorum: %v", name, length-time.Until(end), err)
					return
				}
			}
		})
	}
	for _, a := range s.apps {
		repeat(a.name, func() error {
			// No library has a new token in its cache. Later any verdict may be right: a replica can reach a quorum.
			due := fresh()
			if v, err := s.verdict(a, fmt.Sprint("good", rand.Int())); due && v != revocation.Active {
				return fmt.Errorf("a good token is %s: %w", v, err)
			}
			return nil
		})
	}
	repeat(cfg.Name, func() error {
		if lenient.Allow(appClaims("lost")) == nil {
			return errors.New("it accepts a token that it knows to be revoked")
		}
		return lenient.Allow(appClaims("good"))
	})
	if !s.byToken() { // Caddy cannot send a request again that has crossed the GOAWAY of a shed connection
		repeat("a caller with FRESHNESS_ANY", anyAge)
		repeat("a caller without retries", func() error {
			if fresh() {
				return plain()
			}
			return nil
		})
	}
	checking.Wait()
	if v := lenient.Check(appClaims("good")); v.Status != revocation.Unknown {
		t.Errorf("%s has not needed its policy: %s", cfg.Name, v.Status)
	}
	rate := float64(s.connections()-before) / length.Seconds() / float64(len(s.apps)+3)
	t.Logf("one address: without a quorum, an application has opened %.2f connections a second", rate)
	if rate > calmRate {
		t.Errorf("that is a storm: want at most %d", calmRate)
	}
	if !heal() {
		t.Error("the partition has not taken effect")
	}
	s.whole()
	s.answer()
}

// plainCaller returns a function that checks a good token by the API.
func (s *site) plainCaller(cfg replica.Config, freshness revokdv1.Freshness) func() error {
	pool := &http.Transport{DialContext: cfg.Dial, TLSClientConfig: cfg.TLS}
	web := &http.Client{Transport: pool, Timeout: callDeadline}
	s.T.Cleanup(web.CloseIdleConnections)
	addr := cfg.Addrs[0]
	if s.balancer == nil {
		addr = s.hosts[s.Nodes[0]].At(7950) // not the spare machine
	}
	api := revokdv1connect.NewRevocationServiceClient(web, "https://"+addr, connect.WithProtoJSON())
	return func() error {
		req := connect.NewRequest(harness.CheckRequest("good"))
		req.Msg.Freshness = freshness
		req.Header().Set("Authorization", "Bearer "+s.token())
		res, err := api.Check(s.T.Context(), req)
		if err == nil && res.Msg.GetVerdict() != revokdv1.Verdict_VERDICT_ACTIVE {
			err = fmt.Errorf("%v", res.Msg)
		}
		return err
	}
}

// connections returns how many connections the balancer, or else the nodes, have accepted.
func (s *site) connections() (n int) {
	hosts := []*netlab.Host{s.near}
	if s.balancer == nil {
		hosts = slices.Concat(s.sides(nil))
	}
	for _, h := range hosts {
		n += h.Accepted()
	}
	return n
}
