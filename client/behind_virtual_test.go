//go:build !race

package client_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
)

type callCounter struct {
	next  http.RoundTripper
	calls *atomic.Int64
}

func (c callCounter) RoundTrip(r *http.Request) (*http.Response, error) {
	c.calls.Add(1)
	return c.next.RoundTrip(r)
}

// writeLocally revokes the tokens old0, old1 and so on, and waits for no lease.
func writeLocally(t *testing.T, s *rig.Server, count int) {
	t.Helper()
	for batch := range slices.Chunk(rig.DenyOldTokens(t, 0, count), 1000) {
		if _, _, err := s.Node.Write(t.Context(), batch, node.WriteOptions{Ack: node.AckLocal}); err != nil {
			t.Fatalf("Write: %v", err)
		}
	}
}

// A replica that downloads a backlog has no outage. It asks a node, also about kinds of records that it has never seen.
func TestReplicaThatCatchesUpAsksNode(t *testing.T) {
	t.Parallel()
	for _, outage := range []time.Duration{0, 8 * time.Second} {
		t.Run(fmt.Sprint("after an outage of ", outage), func(t *testing.T) {
			forEachMode(t, func(t *testing.T, mode Mode) {
				cluster, n := settledCluster(t)
				dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
					conn, err := n.Dial(ctx, network, addr)
					if err != nil {
						return nil, err
					}
					return slowConn{conn, 50_000, t.Context().Done()}, nil
				}
				calls := new(atomic.Int64)
				c := OpenReadyWith(t, Config{Addrs: cluster.Addrs, Dial: dial, Mode: mode}, replica.Hooks{
					Transport: func(next http.RoundTripper) http.RoundTripper { return callCounter{next, calls} },
				})
				time.Sleep(2 * time.Second) // it has a lease
				writer, back := cluster.Servers[cluster.Addrs[0]], time.Now().Add(outage)

				n.Pause(outage)
				writeLocally(t, writer, 30_000)
				time.Sleep(time.Until(back) + 2*time.Second) // it has reconnected
				for i, kind := range []string{"jti=user%d", "sub=user%d", "aud=for-user%d"} {
					user := fmt.Sprint("user", i)
					claims := rig.UserClaims(t, user, user)
					if v := c.Check(claims); v.Status != revocation.Active {
						t.Fatalf("Check of a good token = %s (%s), want active", v.Status, v.Cause)
					}
					match := rig.ParseMatch(t, "iss=i,"+fmt.Sprintf(kind, i))
					writer.Revoke(t, revocation.Request{Match: match, Action: revocation.Block})
					for name, v := range map[string]revocation.Verdict{
						"Check": c.Check(claims), "CheckBatch": c.CheckBatch(nil, []*revocation.Claims{claims})[0],
					} {
						if v.Status != revocation.Revoked {
							t.Errorf("%s after a block of %s = %s (%s), want revoked", name, kind, v.Status, v.Cause)
						}
					}
				}
				wantSharedCalls(t, c, calls)
				if status := c.Status(); status.QuorumAge < 3*time.Second {
					t.Errorf("the replica has caught up too soon for this test: %+v", status)
				}
			})
		})
	}
}

// wantSharedCalls checks many tokens of a replica that catches up. Their calls would not fit the link one by one.
func wantSharedCalls(t *testing.T, c *Client, calls *atomic.Int64) {
	t.Helper()
	var tokens []*revocation.Claims
	for i := range 1000 {
		tokens = append(tokens, rig.AliceClaims(t, fmt.Sprint("good", i)))
	}
	calls.Store(0)
	verdicts := c.CheckBatch(nil, tokens)
	refused := slices.ContainsFunc(verdicts, func(v revocation.Verdict) bool { return v.Status != revocation.Active })
	if n := calls.Load(); refused || len(verdicts) != len(tokens) || n > 100 {
		t.Errorf("CheckBatch: %d verdicts by %d calls, refusals: %t; want none, by 100", len(verdicts), n, refused)
	}
}

// pausedClient returns a client that has just stood still, while the token old0 was revoked. Its nodes are far away.
func pausedClient(t *testing.T, cfg Config, before func(*rig.Network)) *Client {
	cluster, n := settledCluster(t)
	clock := &rig.ShiftedMonoClock{Clock: rig.Clock()}
	cfg.Addrs, cfg.Dial = cluster.Addrs, n.Dial
	c := OpenReadyWith(t, cfg, replica.Hooks{Clock: clock})
	time.Sleep(time.Second) // it has a lease

	before(n)
	n.Pause(time.Second) // the round trip
	writeLocally(t, cluster.Servers[c.Status().Node], 1)
	clock.Offset.Store(int64(10 * time.Second))
	return c
}

// A check whose time runs out has no evidence of an outage. Neither has a process that has stood still since it had
// some. Not even a service that fails open accepts the token.
func TestWokenReplicaDoesNotAnswerFromMemory(t *testing.T) {
	t.Parallel()
	for name, before := range map[string]func(*rig.Network){
		"healthy":      func(*rig.Network) {},
		"in an outage": func(n *rig.Network) { n.Pause(4 * time.Second); time.Sleep(4*time.Second - time.Millisecond) },
	} {
		t.Run(name, func(t *testing.T) {
			forEachMode(t, func(t *testing.T, mode Mode) {
				c := pausedClient(t, Config{Mode: mode, OnUnknown: Allow(), MaxStaleness: 12 * time.Second}, before)
				claims := rig.AliceClaims(t, "old0")
				for range 5 {
					ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
					v := c.CheckContext(ctx, claims)
					cancel()
					if v.Cause != revocation.CauseUnanswered || c.Decide(v) == nil {
						t.Fatalf("CheckContext = %s (%s), want it refused as unanswered", v.Status, v.Cause)
					}
				}
				WantStatus(t, c, "old0", revocation.Revoked)
			})
		})
	}
}

// A process without file descriptors has not been refused by its nodes.
func TestLackOfSocketsIsNoOutage(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		cluster, n := settledCluster(t)
		var starved atomic.Bool
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			if starved.Load() {
				return nil, &net.OpError{Op: "dial", Net: network, Err: os.NewSyscallError("socket", syscall.EMFILE)}
			}
			return n.Dial(ctx, network, addr)
		}
		c := OpenReady(t, Config{Addrs: cluster.Addrs, Dial: dial})
		starved.Store(true)
		n.Cut(cluster.Addrs...)
		cluster.Servers[cluster.Addrs[0]].Revoke(t, rig.DenyOldTokens(t, 0, 1)...)
		for range 5 {
			WantStatus(t, c, "old0", revocation.Unknown)
		}
		starved.Store(false)
		WantStatus(t, c, "old0", revocation.Revoked)
	})
}
