package democmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/revokd/revokd/client"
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

// A checker returns the present verdict on one token, of a node or client.
type checker func() (pb.Verdict, error)

func checkIn(c *client.Client, jwt string) checker {
	claims, err := token.ParseUnverified(jwt) // a real application would verify the signature first
	return func() (pb.Verdict, error) {
		if err != nil {
			return 0, err
		}
		return verdictByStatus[c.Check(claims).Status], nil
	}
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

	// The client follows node 2, so a revocation on node 1 has to travel two hops.
	if d.client, err = openClient(ctx, d.nodes[1], &d.clock); err != nil {
		return err
	}
	d.printResult("%s, %s and %s, all in this process", d.nodes[0].addr, d.nodes[1].addr, d.nodes[2].addr)
	return nil
}

// awaitVerdict polls check until it returns want. An unwanted verdict of revoked fails at once, because it would never
// change.
func awaitVerdict(ctx context.Context, who string, want pb.Verdict, check checker) error {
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
	g, ctx := errgroup.WithContext(ctx)
	watch := func(i int, who string, check checker) {
		g.Go(func() error {
			err := awaitVerdict(ctx, who, want, check)
			at[i] = d.elapsed()
			return err
		})
	}

	for i, n := range d.nodes {
		watch(i, n.name, n.checker(ctx, jwt))
	}
	watch(3, "the client", checkIn(d.client, jwt))
	err = g.Wait()
	return at, err
}

// wantRejected checks that no node and not the client accepts a token whose revocation has returned.
func (d *demo) wantRejected(ctx context.Context, jwt string) error {
	if err := awaitRejection(ctx, "the client", checkIn(d.client, jwt)); err != nil {
		return err
	}
	for _, n := range d.nodes {
		if err := awaitRejection(ctx, n.name, n.checker(ctx, jwt)); err != nil {
			return err
		}
	}
	return nil
}

// awaitRejection polls check until it rejects a token whose revocation has returned. It must never accept it.
func awaitRejection(ctx context.Context, who string, check checker) error {
	return awaitVerdict(ctx, who, verdictRevoked, func() (pb.Verdict, error) {
		got, err := check()
		if got == verdictActive {
			return got, fmt.Errorf("%s has accepted a revoked token", who)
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

	d.printResult("it reaches node 2 in %s, node 3 in %s and the client in %s",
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

	// Node 3 cannot confirm the write, so that returns only when its lease has run out, or the streams are open again.
	began := d.elapsed()
	write.Go(func() error { return d.nodes[0].revoke(ctx, jwt) })
	if err := awaitVerdict(ctx, third.name, verdictRevoked, third.checker(ctx, jwt)); err != nil {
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
	d.printResult("node 3's TCP streams are blocked, and a revocation arrives by UDP in %s", formatMillis(took))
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
	if err := awaitRejection(ctx, "node 3", d.nodes[2].checker(ctx, jwt)); err != nil {
		return err
	}
	d.printResult("node 3 restarts, never accepts the token, and rejects it after %s", formatMillis(d.elapsed()-began))
	return nil
}
