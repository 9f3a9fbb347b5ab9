package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/voters"
	"github.com/revokd/revokd/internal/shared/health"
)

// signOfLifeTimeout is how long a removal waits to hear from the other voters. Each sends a message every second.
const signOfLifeTimeout = 3 * time.Second

// checkRemoval returns an error if the voters without the named one would have no quorum. That would stop all checks,
// and adding the voter back needs a quorum too. A frozen voter keeps its session for a while, so only those count that
// send a message within limit.
func (n *Node) checkRemoval(ctx context.Context, name string, limit time.Duration) error {
	all := n.Voters().Config.Voters
	left := slices.DeleteFunc(slices.Clone(all), func(v voters.Voter) bool { return v.Name == name })
	if len(left) == len(all) || len(left) == 0 { // the state machine answers these
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	began := n.cfg.Clock.Mono()
	_ = n.ReadNow(ctx) // makes the voters answer at once; the loop finds those that do not

	for {
		down := n.votersDown(left, began)
		if 2*len(down) < len(left) {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: no quorum would remain: %w", ErrVoters, down)
		case <-time.After(votersTickInterval):
		}
	}
}

// votersDown returns the voters in list that have lost their data, or have been silent since the monotonic time since.
func (n *Node) votersDown(list []voters.Voter, since time.Duration) (down health.VotersDown) {
	n.replicator.mu.Lock()
	defer n.replicator.mu.Unlock()

	for _, v := range list {
		s := n.replicator.nodeSessions[v.Name]
		if slices.Contains(n.Voters().Changed, v.Name) || v.Name != n.cfg.Name && (s == nil || s.lastHeard < since) {
			down = append(down, v.Name)
		}
	}
	return down
}
