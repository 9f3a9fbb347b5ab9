package app

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// A process warns about signing keys that have never verified a token, because they may be misconfigured. That can be a
// false alarm, for example if all valid tokens go to another node, or if a sidecar has just restarted. So the code in
// this file asks the nodes whether the same keys have verified a token there.

const (
	verifiedKeysPollInterval = 5 * time.Second // how long to wait after asking all nodes, before asking again
	verifiedKeysTimeout      = 2 * time.Second
)

// nodeClients returns a client for each node that can be asked.
type nodeClients func(context.Context) []revokdv1connect.ClusterServiceClient

// pollVerifiedKeys asks the nodes which of v's signing keys have verified a token, whenever the health tracker warns
// that the keys may be wrong. If askAtStart is true, it also asks once without a warning, as soon as the process is
// ready. It runs until ctx is canceled.
func pollVerifiedKeys(
	ctx context.Context, v *token.Verifier, t *health.Tracker, nodes nodeClients, askAtStart bool,
) error {
	for sleep(ctx, time.Second) {
		list := t.List()
		inDoubt := len(list.Of(health.WrongKeys, health.UnusedKeys, health.LogoutsRefused)) > 0
		if !askAtStart && !inDoubt || len(list.WaitingFor()) > 0 {
			continue
		}

		for _, node := range nodes(ctx) {
			fetchVerifiedKeys(ctx, v, node)
		}
		askAtStart = false
		sleep(ctx, verifiedKeysPollInterval)
	}
	return nil
}

// fetchVerifiedKeys sends a node the ids of the signing keys that have not verified a token in v yet, and tells v which
// of them have done so on that node. If the call fails, v learns nothing.
func fetchVerifiedKeys(ctx context.Context, v *token.Verifier, node revokdv1connect.ClusterServiceClient) {
	ctx, cancel := context.WithTimeout(ctx, verifiedKeysTimeout)
	defer cancel()
	v.LearnVerified(func(ids []string) []string {
		res, err := node.Identity(ctx, connect.NewRequest(&revokdv1.IdentityRequest{Unverified: ids}))
		if err != nil {
			return nil
		}
		return res.Msg.GetVerified()
	})
}

// livePeerClients returns a client for each other node that is alive.
func (a *agent) livePeerClients(context.Context) (list []revokdv1connect.ClusterServiceClient) {
	for _, m := range a.liveMembers() {
		list = append(list, a.peerClient(m))
	}
	return list
}

// allNodeClients returns a client for each node. It must not be called before the follower has opened its replica.
func (f *follower) allNodeClients(ctx context.Context) (list []revokdv1connect.ClusterServiceClient) {
	for _, n := range f.nodes().Nodes(ctx) {
		list = append(list, revokdv1connect.NewClusterServiceClient(n.HTTP, n.URL))
	}
	return list
}
