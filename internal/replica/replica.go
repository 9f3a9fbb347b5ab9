package replica

import (
	"context"
	"errors"
	"runtime/debug"
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/internal/shared/view"
)

// ErrClosed is exported and described by package replica.
var ErrClosed = errors.New("client: closed")

// Replica is a live copy of the revocations. It is safe for concurrent use.
type Replica struct {
	mirror
	advisor advisor
}

// Open returns when a node has sent the fingerprint key and the policy, or when ctx ends. The records follow in the
// background. client.Open has the details.
func Open(ctx context.Context, cfg Config) (*Replica, error) {
	r, err := newReplica(ctx, cfg)
	if err != nil {
		return nil, err
	}
	if err := r.start(ctx); err != nil {
		if isPermanent(err) {
			err = clientapi.Mark(err, nodepool.ErrRefused)
		}
		r.stop()
		return nil, errors.Join(err, r.pool.Close())
	}

	if cfg.Mode == Full && !cfg.Hooks.NoFallback {
		r.copy = mayPause
	}
	r.run(func() {
		r.spawn(r.watch.run)
		r.spawn(r.reports.run)
		if cfg.Mode == Filter {
			r.spawn(r.refreshFilter)
		} else if !cfg.Hooks.NoFallback {
			r.spawn(r.runFallback)
		}
	})
	return r, nil
}

// newReplica returns an empty replica that runs nothing yet.
func newReplica(ctx context.Context, cfg Config) (*Replica, error) {
	r := new(Replica)
	r.advisor.late.FromProvider = r.advisor.isProvider
	r.reports = newReporter(&r.mirror)
	return r, r.init(ctx, cfg, newWatch(r))
}

// Ready waits until the replica has caught up with a node. If that node is itself stale, Ready also waits for a better
// one, unless there is none.
func (m *mirror) Ready(ctx context.Context) error {
	return m.wait(ctx, func() bool {
		switch {
		case !m.complete():
			return false
		case !m.lags(), m.cfg.Freshness == view.Any, m.keyMismatch: // fresh enough, or waiting would not help
			return true
		}

		// After a long first sync the lag counts from the start of that sync, until the node answers the next probe.
		behindNode := slices.ContainsFunc(m.core.Peers(), func(p replication.PeerStats) bool {
			return m.elapsed.Mono()-p.View > m.failoverAge
		})
		return !behindNode && (m.canAnswer() || m.link.NoBetterNode())
	})
}

// LogPanic logs that a function of the application has panicked, unless p, the result of recover, is nil. It omits the
// value, which may quote a token.
func LogPanic(log hclog.Logger, function string, p any) {
	if p != nil {
		log.Error("recovered from a panic", "in", function, "stack", string(debug.Stack()))
	}
}
