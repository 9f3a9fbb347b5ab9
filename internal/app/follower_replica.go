package app

import (
	"context"
	"time"

	"github.com/revokd/revokd/internal/front/relay"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/view"
)

// A follower implements [service.Replica] by delegating to its current replica. Until the first node has been reached
// there is no replica, and every check returns Unknown.
var _ service.Replica = (*follower)(nil)

var notReadyVerdict = revocation.Verdict{Cause: revocation.CauseNotReady}

func (f *follower) Wall() (ms int64, believed bool) { return f.Now(), true }
func (*follower) Now() int64                        { return clock.System().Now().UnixMilli() }

func (f *follower) CheckAfter(
	ctx context.Context, c *revocation.Claims, want service.Freshness, after []string,
) revocation.Verdict {
	if r := f.replica.Load(); r != nil {
		return r.CheckAfter(ctx, c, want, after)
	}
	return notReadyVerdict
}

func (f *follower) Summarize(c *revocation.Claims, s revocation.Summary) revocation.Summary {
	if r := f.replica.Load(); r != nil {
		return r.Summarize(c, s)
	}
	return s
}

func (f *follower) Clears(s revocation.Summary, want service.Freshness) revocation.Verdict {
	if r := f.replica.Load(); r != nil {
		return r.Clears(s, want)
	}
	return notReadyVerdict
}

func (f *follower) ReadNow(ctx context.Context) error {
	if r := f.replica.Load(); r != nil {
		return r.ReadNow(ctx)
	}
	return node.ErrNotReady
}

func (f *follower) Standing(ctx context.Context, limit time.Duration) view.Standing {
	if r := f.replica.Load(); r != nil {
		return r.Standing(ctx, limit)
	}
	return view.CutOff
}

func (f *follower) CheckAtNode(
	ctx context.Context, limit time.Duration, c *revocation.Claims, want service.Freshness, after []string,
) (revocation.Verdict, bool) {
	if r := f.replica.Load(); r != nil {
		return r.CheckAtNode(ctx, limit, c, want, after)
	}
	return notReadyVerdict, false
}

func (f *follower) Holds(ctx context.Context, after []string) bool {
	r := f.replica.Load()
	return r != nil && r.Holds(ctx, after)
}

func (f *follower) Narrowed(c *revocation.Claims) bool {
	r := f.replica.Load()
	return r == nil || r.Narrowed(c)
}

func (f *follower) Spent(c *revocation.Claims, payload []byte) bool {
	r := f.replica.Load()
	return r == nil || r.Spent(c, payload)
}

func (f *follower) Explain(c *revocation.Claims) (revocation.Verdict, []revocation.Step) {
	if r := f.replica.Load(); r != nil {
		return r.Explain(c)
	}
	return notReadyVerdict, nil
}

func (f *follower) Attached(l *revocation.Lookup) revocation.Attached {
	if r := f.replica.Load(); r != nil {
		return r.Attached(l)
	}
	return revocation.Attached{}
}

func (f *follower) Feed() service.Feed {
	if r := f.replica.Load(); r != nil {
		return r.Feed()
	}
	return service.NoFeed{}
}

// nodes returns the client with which a sidecar forwards writes to the nodes, or nil until a node has answered.
func (f *follower) nodes() relay.Nodes {
	if r := f.replica.Load(); r != nil {
		return r
	}
	return nil
}
