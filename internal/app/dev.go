package app

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/node"
)

// startingNode is the part of [node.Node] that adviseReset watches.
type startingNode interface {
	Ready() []string
	Replayed() bool
	Status() node.Status
}

// adviseReset logs the user's options if a restarted dev node cannot reach its former cluster. The node does not simply
// continue alone, because it may have missed revocations. adviseReset returns once it has logged or the node is ready.
func (a *agent) adviseReset(ctx context.Context, n startingNode) {
	tick := time.NewTicker(250 * time.Millisecond) // gives peers that are up time to connect before the first check
	defer tick.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if len(n.Ready()) == 0 {
			return
		}

		others := slices.DeleteFunc(slices.Clone(n.Status().Voters), func(s string) bool { return s == a.cfg.NodeName })
		if len(others) > 0 && n.Replayed() {
			a.cfg.Logger.Warn("this development node waits for its former cluster: start the other nodes again, "+
				"or reset it: stop it and delete its directory, which discards all its revocations",
				"others", strings.Join(others, ","),
				"start", a.cfg.Command+" agent --dev --join "+a.apiAddr, "reset", "rm -r "+shellQuote(a.dir))
			return
		}
	}
}
