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

// Applications stay with one node, so the others may see only visitors' tokens. And a sidecar has no disk. Both would
// blame their keys, so they ask the nodes whether the same keys have verified a token there. A node also asks with each
// poll of the settings.

const (
	askEvery   = 5 * time.Second // while a condition blames the keys
	askTimeout = 2 * time.Second
)

type nodeClients func(context.Context) []revokdv1connect.ClusterServiceClient

// learnProofs asks the nodes whenever a condition blames the keys, until ctx ends. If pending is set, it also asks as
// soon as the process is ready.
func learnProofs(ctx context.Context, v *token.Verifier, t *health.Tracker, nodes nodeClients, pending bool) error {
	for sleep(ctx, time.Second) {
		list := t.List()
		inDoubt := len(list.Of(health.WrongKeys, health.UnusedKeys, health.LogoutsRefused)) > 0
		if !pending && !inDoubt || len(list.WaitingFor()) > 0 {
			continue
		}

		for _, node := range nodes(ctx) {
			askForProofs(ctx, v, node)
		}
		pending = false
		sleep(ctx, askEvery)
	}
	return nil
}

// askForProofs asks one node. One that fails, or is of 0.6, proves nothing.
func askForProofs(ctx context.Context, v *token.Verifier, node revokdv1connect.ClusterServiceClient) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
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
		list = append(list, a.peer(m))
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
