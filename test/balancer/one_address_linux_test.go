//go:build long

package balancer_test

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
	"github.com/revokd/revokd/internal/revocation"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/test/internal/applab"
	"github.com/revokd/revokd/test/internal/faultlab"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

// TestOneAddress: the Go client, a sidecar and the libraries leave a node that has lost its peers. They do so as
// quickly behind a balancer as with the address of each node. When all nodes lag, they open few connections, get
// verdicts until the nodes are stale, and can fail open.
func TestOneAddress(t *testing.T) {
	for _, name := range []string{"", "haproxy", "caddy"} {
		t.Run("balancer="+name, func(t *testing.T) {
			t.Setenv(applab.BalancerVariable, name)
			s := applab.NewLibrarySite(t, 3, 1)
			gatherAt(s, s.Nodes[0])
			ctx := s.WatchMachine()
			for i, a := range s.Apps {
				s.Working.Go(func() { s.CheckLoop(ctx, a, rand.New(rand.NewPCG(s.Seed, uint64(i)))) })
			}

			partition := applab.Disruption{
				Name:   "partition/peers",
				Inject: func(_ *applab.Site, victims []*harness.Member) bool { return loseNode(s, victims) },
			}
			p := applab.Plan{Rounds: 1, Nodes: 3, Disruptions: []applab.Disruption{partition}}
			_, calls := s.RunPlan(p, rand.New(rand.NewPCG(s.Seed, 0)), func() []*harness.Member { return s.Nodes[:1] })
			s.Must(calls.Valid())

			loseQuorum(s)
		})
	}
}

// gatherAt starts an application of each kind while they can reach only one node.
func gatherAt(s *applab.LibrarySite, m *harness.Member) {
	s.T.Helper()
	_, others := s.Sides([]*harness.Member{m})
	heal := cut(faultlab.OneWayPartition([]*netlab.Host{s.Near}, others))
	s.Follow("go-full", s.Near, replica.Full)
	s.Follow("go-filter", s.Near, replica.Filter)
	s.Apps = append(s.Apps, &applab.Caller{Endpoint: s.StartSidecar(), Name: "sidecar"})
	for i, command := range s.Commands {
		p := s.Launch(command, fmt.Sprint(i), s.Near)
		s.Apps = append(s.Apps, &applab.Caller{Endpoint: p, Name: p.Name})
	}
	s.AwaitAnswers()

	heal()
	time.Sleep(2 * time.Second) // in which the balancer finds the other nodes
	if got := s.Followers()[m.Name]; got != len(s.Apps) {
		s.T.Fatalf("%s has %d followers, want all %d", m.Name, got, len(s.Apps))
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
func loseNode(s *applab.LibrarySite, victims []*harness.Member) bool {
	const id = "lost"
	for _, a := range s.Apps {
		if v, err := s.Verdict(a, id); v != revocation.Active {
			s.T.Fatalf("%s: check of a good token = %s, %v, want active", a.Name, v, err)
		}
	}

	heal := cut(faultlab.Partition(s.Sides(victims)))
	_, err := s.Revoke(s.T.Context(), s.Nodes[1], id, nil)
	s.Must(err)

	var running sync.WaitGroup
	for _, a := range s.Apps {
		running.Go(func() {
			if v, err := s.Verdict(a, id); v != revocation.Revoked {
				s.T.Errorf("%s: check after the revocation = %s, %v, want revoked", a.Name, v, err)
			}
		})
	}

	time.Sleep(s.FaultDuration) // an application that stays with the victim rejects good tokens by then
	running.Wait()
	return heal()
}

// loseQuorum partitions each node from all others until they have long been stale. Applications check a token all the
// time meanwhile.
func loseQuorum(s *applab.LibrarySite) {
	const (
		length = 2 * applab.LibraryStaleness
		// calmRate is the number of connections that an application may open in a second. It makes twenty checks.
		calmRate = 3
	)
	t := s.T
	t.Helper()
	cfg := s.ClientConfig(s.Near, "fails-open", replica.Full)
	cfg.OnUnknown = replica.Allow()
	anyAge := plainCaller(s.Site, cfg, revokdv1.Freshness_FRESHNESS_ANY)
	plain := plainCaller(s.Site, cfg, revokdv1.Freshness_FRESHNESS_UNSPECIFIED)
	// A replica that goes from node to node, also behind a balancer, reaches a quorum by itself and needs no policy.
	cfg.Addrs = []string{s.Hosts[s.Nodes[0]].At(7950)}
	lenient := harness.OpenReplica(t, cfg)
	s.Must(errors.Join(anyAge(), plain()))

	rules := map[*netlab.Host][]string{}
	for _, m := range s.Nodes {
		one, others := s.Sides([]*harness.Member{m})
		maps.Copy(rules, faultlab.OneWayPartition(one, others))
	}
	heal := cut(rules)
	before, end := connections(s.Site), time.Now().Add(length)

	// The nodes' views are somewhat older than the cut, so they get stale early.
	fresh := func() bool { return length-time.Until(end) < applab.LibraryStaleness-3*time.Second }
	var checking sync.WaitGroup
	repeat := func(name string, check func() error) {
		checking.Go(func() {
			for ; time.Now().Before(end); time.Sleep(applab.RequestPause) { // the rate of the load
				if err := check(); err != nil {
					t.Errorf("%s, %s after the loss of the quorum: %v", name, length-time.Until(end), err)
					return
				}
			}
		})
	}

	for _, a := range s.Apps {
		repeat(a.Name, func() error {
			// No library has a new token in its cache. Later any verdict may be right: a replica can reach a quorum.
			due := fresh()
			if v, err := s.Verdict(a, fmt.Sprint("good", rand.Int())); due && v != revocation.Active {
				return fmt.Errorf("a good token is %s: %w", v, err)
			}
			return nil
		})
	}
	repeat(cfg.Name, func() error {
		if lenient.Allow(applab.AppClaims("lost")) == nil {
			return errors.New("it accepts a token that it knows to be revoked")
		}
		return lenient.Allow(applab.AppClaims("good"))
	})
	if !s.NeedsToken() { // Caddy cannot send a request again that has crossed the GOAWAY of a shed connection
		repeat("a caller with FRESHNESS_ANY", anyAge)
		repeat("a caller without retries", func() error {
			if fresh() {
				return plain()
			}
			return nil
		})
	}
	checking.Wait()

	if v := lenient.Check(applab.AppClaims("good")); v.Status != revocation.Unknown {
		t.Errorf("%s: Check without a quorum = %s, want unknown, so that OnUnknown applies", cfg.Name, v.Status)
	}
	rate := float64(connections(s.Site)-before) / length.Seconds() / float64(len(s.Apps)+3)
	t.Logf("one address: without a quorum, an application has opened %.2f connections a second", rate)
	if rate > calmRate {
		t.Errorf("an application has opened %.2f connections a second, want at most %d", rate, calmRate)
	}

	if !heal() {
		t.Error("the partition has not taken effect")
	}
	s.AwaitHealthy()
	s.AwaitAnswers()
}

// plainCaller returns a function that checks a good token by the API.
func plainCaller(s *applab.Site, cfg replica.Config, freshness revokdv1.Freshness) func() error {
	pool := &http.Transport{DialContext: cfg.Dial, TLSClientConfig: cfg.TLS}
	web := &http.Client{Transport: pool, Timeout: applab.CallDeadline}
	s.T.Cleanup(web.CloseIdleConnections)
	addr := cfg.Addrs[0]
	if s.Balancer == nil {
		addr = s.Hosts[s.Nodes[0]].At(7950) // not the spare machine
	}
	api := revokdv1connect.NewRevocationServiceClient(web, "https://"+addr, connect.WithProtoJSON())
	return func() error {
		req := connect.NewRequest(harness.CheckRequest("good"))
		req.Msg.Freshness = freshness
		req.Header().Set("Authorization", "Bearer "+s.Token())
		res, err := api.Check(s.T.Context(), req)
		if err == nil && res.Msg.GetVerdict() != revokdv1.Verdict_VERDICT_ACTIVE {
			err = fmt.Errorf("%v", res.Msg)
		}
		return err
	}
}

// connections returns how many connections the balancer, or else the nodes, have accepted.
func connections(s *applab.Site) (n int) {
	hosts := []*netlab.Host{s.Near}
	if s.Balancer == nil {
		hosts = slices.Concat(s.Sides(nil))
	}
	for _, h := range hosts {
		n += h.Accepted()
	}
	return n
}
