package app

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster"
)

// peersReadyTimeout limits anyPeerReady. It is shorter than the timeout of the readiness probe that waits for the
// result.
const peersReadyTimeout = time.Second

// anyPeerReady reports whether another node passes /readyz. A node that cannot write takes itself out of the load
// balancer only if so. The result is not cached: nodes that fail together would each remember the others as ready, and
// all would drop out.
func (a *agent) anyPeerReady(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, peersReadyTimeout)
	defer cancel()

	return slices.ContainsFunc(a.liveMembers(), func(m cluster.Member) bool {
		client, url := a.peerEndpoint(m.Name, m.Meta.APIAddr)
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/readyz", nil)
		if err != nil {
			return false
		}
		res, err := client.Do(req)
		return err == nil && res.Body.Close() == nil && res.StatusCode == http.StatusOK
	})
}

// liveMembers returns the other nodes that are alive.
func (a *agent) liveMembers() (list []cluster.Member) {
	if g := a.node.Gossip(); g != nil {
		for _, m := range g.Members() {
			if m.Status == cluster.Alive && m.Name != a.cfg.NodeName {
				list = append(list, m)
			}
		}
	}
	return list
}
