package app

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/shared/health"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/token"
)

// A process warns about signing keys that have never verified a token, because they may be misconfigured. That can be a
// false alarm: applications stick to one node, so the others may see only invalid tokens, and a sidecar forgets at each
// restart what it has verified. So a process asks the nodes for proof, that is, whether the same keys have verified a
// token there. A node also asks whenever it fetches a peer's settings.

const (
	proofPollInterval = 5 * time.Second // the pause after asking all nodes
	proofTimeout      = 2 * time.Second
)

// nodeClients returns a client for each node that can be asked.
type nodeClients func(context.Context) []revokdv1connect.ClusterServiceClient

// pollVerifiedKeys asks the nodes for proofs whenever a health condition suggests wrong signing keys, until ctx ends.
// If pending is set, it also asks once as soon as the process is ready.
func pollVerifiedKeys(
	ctx context.Context, v *token.Verifier, t *health.Tracker, nodes nodeClients, pending bool,
) error {
	for sleep(ctx, time.Second) {
		list := t.List()
		inDoubt := len(list.Of(health.WrongKeys, health.UnusedKeys, health.LogoutsRefused)) > 0
		if !pending && !inDoubt || len(list.WaitingFor()) > 0 {
			continue
		}

		for _, node := range nodes(ctx) {
			fetchVerifiedKeys(ctx, v, node)
		}
		pending = false
		sleep(ctx, proofPollInterval)
	}
	return nil
}

// fetchVerifiedKeys asks one node which of v's unverified keys have verified a token there. An error counts as none,
// and so does the answer of a 0.6 node.
func fetchVerifiedKeys(ctx context.Context, v *token.Verifier, node revokdv1connect.ClusterServiceClient) {
	ctx, cancel := context.WithTimeout(ctx, proofTimeout)
	defer cancel()
	v.LearnVerified(func(ids []string) []string {
		res, err := node.Identity(ctx, connect.NewRequest(&revokdv1.IdentityRequest{Unverified: ids}))
		if err != nil {
			return nil
		}
		return res.Msg.GetVerified()
	})
}

// livePeers returns a client for each other node that is alive.
func (a *agent) livePeers(context.Context) (list []revokdv1connect.ClusterServiceClient) {
	for _, m := range a.liveMembers() {
		list = append(list, a.peerClient(m))
	}
	return list
}

// allNodes returns a client for each node. The follower must have been ready.
func (f *follower) allNodes(ctx context.Context) (list []revokdv1connect.ClusterServiceClient) {
	for _, n := range f.nodes().All(ctx) {
		list = append(list, revokdv1connect.NewClusterServiceClient(n.HTTP, n.URL))
	}
	return list
}
