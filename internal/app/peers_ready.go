package app

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster"
)

// peersReadyTimeout is below that of the readiness probe, which waits for the answer.
const peersReadyTimeout = time.Second

// peerReady reports whether another node passes /readyz. It asks now: if nodes fail together and go by what they heard
// earlier, each leaves its callers to the others.
func (a *agent) peerReady(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, peersReadyTimeout)
	defer cancel()

	return slices.ContainsFunc(a.liveMembers(), func(m cluster.Member) bool {
		client, scheme := a.peerTransport(m.Name)
		url := peerURL(scheme, m.Meta.APIAddr, apiPort) + "/readyz"
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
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
