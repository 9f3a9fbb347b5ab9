package democmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/token"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

const (
	verdictActive  = pb.Verdict_VERDICT_ACTIVE
	verdictRevoked = pb.Verdict_VERDICT_REVOKED
)

// verdictByStatus maps the statuses of the client to the verdicts of the API.
var verdictByStatus = map[revocation.Status]pb.Verdict{
	revocation.Active: verdictActive, revocation.Revoked: verdictRevoked,
}

// startCluster is the step that starts the nodes, waits until all of them vote, and connects the client.
func (d *demo) startCluster(ctx context.Context) (err error) {
	for i := range d.nodes {
		if err := d.startNode(ctx, i); err != nil {
			return err
		}
	}

	for _, n := range d.nodes {
		err := poll(ctx, n.name+" to vote", 20*time.Millisecond, waitTimeout, func() (bool, error) {
			s, err := n.status(ctx)
			r := s.GetReplication()
			all := len(r.GetVoters()) == len(d.nodes) && int(r.GetPeers()) == len(d.nodes)-1
			return s.GetReady() && r.GetVotes() && all && r.GetQuorumAge() != nil, err
		})
		if err != nil {
			return err
		}
	}

	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	// The client follows node 2, so a revocation on node 1 has to travel two hops.
	cfg := client.Config{Addrs: []string{d.nodes[1].addr}, Name: "demo"}
	replica.HooksOf(&cfg).Clock = &d.clock
	d.client, err = client.Open(ctx, cfg)
	if err != nil {
		return err
	}
	if err := d.client.Ready(ctx); err != nil {
		return err
	}

	d.printResult("%s, %s and %s, all in this process", d.nodes[0].addr, d.nodes[1].addr, d.nodes[2].addr)
	return nil
}

// awaitVerdict polls check until it returns want. An unwanted verdict of revoked fails at once, because it would never
// change.
func awaitVerdict(ctx context.Context, who string, want pb.Verdict, check func() (pb.Verdict, error)) error {
	what := fmt.Sprintf("%s to answer %s", who, want)
	return poll(ctx, what, 50*time.Microsecond, waitTimeout, func() (bool, error) {
		got, err := check()
		if got == verdictRevoked && want != verdictRevoked {
			return false, fmt.Errorf("%s rejects a good token", who)
		}
		return got == want, err
	})
}

// awaitVerdictEverywhere polls the three nodes and the client concurrently. It returns the times at which each first
// answered want.
func (d *demo) awaitVerdictEverywhere(
	ctx context.Context, jwt string, want pb.Verdict,
) (at [4]time.Duration, err error) {
	claims, err := token.ParseUnverified(jwt) // a real application would verify the signature first
	if err != nil {
		return at, err
	}

	g, ctx := errgroup.WithContext(ctx)
	watch := func(i int, who string, check func() (pb.Verdict, error)) {
		g.Go(func() error {
			err := awaitVerdict(ctx, who, want, check)
			at[i] = d.elapsed()
			return err
		})
	}

	for i, n := range d.nodes {
		watch(i, n.name, func() (pb.Verdict, error) { return n.check(ctx, jwt) })
	}
	watch(3, "the client", func() (pb.Verdict, error) { return verdictByStatus[d.client.Check(claims).Status], nil })
	err = g.Wait()
	return at, err
}

// wantRejected checks that no node and not the client accepts a token whose revocation has returned.
func (d *demo) wantRejected(ctx context.Context, jwt string) error {
	claims, err := token.ParseUnverified(jwt)
	if err != nil {
		return err
	}
	if d.client.Check(claims).Status == revocation.Active {
		return errors.New("the client has accepted a revoked token")
	}
	for _, n := range d.nodes {
		if err := n.awaitRejection(ctx, jwt); err != nil {
			return err
		}
	}
	return nil
}

// awaitRejection polls a node until it rejects a token whose revocation has returned. It must never accept it.
func (n *node) awaitRejection(ctx context.Context, jwt string) error {
	return awaitVerdict(ctx, n.name, verdictRevoked, func() (pb.Verdict, error) {
		got, err := n.check(ctx, jwt)
		if got == verdictActive {
			return got, fmt.Errorf("%s has accepted a revoked token", n.name)
		}
		return got, err
	})
}

// mintAcceptedToken returns a new token of the user, which all nodes and the client have accepted.
func (d *demo) mintAcceptedToken(ctx context.Context, user string) (string, error) {
	jwt, err := d.nodes[0].mintToken(ctx, user)
	if err != nil {
		return "", err
	}
	_, err = d.awaitVerdictEverywhere(ctx, jwt, verdictActive)
	return jwt, err
}

// revokeToken is the step that measures how fast a revocation reaches the other nodes and the client.
func (d *demo) revokeToken(ctx context.Context) error {
	jwt, err := d.mintAcceptedToken(ctx, "alice")
	if err != nil {
		return err
	}
	d.printResult("alice's token %.12s... is accepted by all three nodes and the client", jwt)

	// Poll during the write, because a node may reject the token before the write returns.
	g, ctx := errgroup.WithContext(ctx)
	began := d.elapsed()
	g.Go(func() error {
		if err := d.nodes[0].revoke(ctx, jwt); err != nil {
			return err
		}
		return d.wantRejected(ctx, jwt)
	})
	var at [4]time.Duration
	g.Go(func() (err error) {
		at, err = d.awaitVerdictEverywhere(ctx, jwt, verdictRevoked)
		return err
	})
	if err := g.Wait(); err != nil {
		return err
	}

	d.printResult("rejected after %s on node 2, %s on node 3, %s in the client",
		formatMillis(at[1]-began), formatMillis(at[2]-began), formatMillis(at[3]-began))
	return nil
}

// logOutEverywhere is the step that revokes all tokens of a user, and shows that the next login works.
func (d *demo) logOutEverywhere(ctx context.Context) (err error) {
	var devices [3]string
	for i := range devices {
		if devices[i], err = d.mintAcceptedToken(ctx, "bob"); err != nil {
			return err
		}
	}

	err = retryWrite(ctx, func() error {
		_, err := d.client.LogoutEverywhere(ctx, devices[0])
		return err
	})
	if err != nil {
		return err
	}

	for _, jwt := range devices {
		if err := d.wantRejected(ctx, jwt); err != nil {
			return err
		}
	}
	if _, err := d.mintAcceptedToken(ctx, "bob"); err != nil {
		return err
	}
	d.printResult("bob's %d tokens are rejected everywhere, and his next login is accepted", len(devices))
	return nil
}

// deliverByGossip is the step that blocks the streams of node 3, and shows that gossip delivers a revocation.
func (d *demo) deliverByGossip(ctx context.Context) (err error) {
	jwt, err := d.mintAcceptedToken(ctx, "carol")
	if err != nil {
		return err
	}
	third := d.nodes[2]
	before, err := third.status(ctx)
	if err != nil {
		return err
	}

	var write errgroup.Group
	defer func() { err = errors.Join(err, write.Wait()) }()
	d.streamGate.Lock()
	defer d.streamGate.Unlock()
	d.printResult("node 3's TCP streams are blocked, and node 1 revokes carol's token")

	// Node 3 cannot confirm the write, so that returns only when its lease has run out, or the streams are open again.
	began := d.elapsed()
	write.Go(func() error { return d.nodes[0].revoke(ctx, jwt) })
	err = awaitVerdict(ctx, third.name, verdictRevoked, func() (pb.Verdict, error) { return third.check(ctx, jwt) })
	if err != nil {
		return err
	}
	took := d.elapsed() - began

	// Make sure that it was gossip that delivered it.
	after, err := third.status(ctx)
	if err != nil {
		return err
	}
	if after.GetReplication().GetGossiped() == before.GetReplication().GetGossiped() {
		return errors.New("node 3 did not get the revocation by gossip")
	}
	d.printResult("node 3 gets it by gossip over UDP, and rejects the token after %s", formatMillis(took))
	return nil
}

// showCatchUp is the step that revokes a token while node 3 is down, and restarts that node.
func (d *demo) showCatchUp(ctx context.Context) error {
	jwt, err := d.mintAcceptedToken(ctx, "dave")
	if err != nil {
		return err
	}

	d.nodes[2].stop()
	if err := d.nodes[0].revoke(ctx, jwt); err != nil {
		return err
	}
	d.printResult("node 3 is down; nodes 1 and 2 are a quorum and revoke dave's token")

	began := d.elapsed()
	if err := d.startNode(ctx, 2); err != nil {
		return err
	}
	if err := d.nodes[2].awaitRejection(ctx, jwt); err != nil {
		return err
	}
	d.printResult("node 3 restarts, never accepts the token, and rejects it after %s", formatMillis(d.elapsed()-began))
	return nil
}
