package replica

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/follow"
	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/view"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// startAloneTimeout is how long Open waits for a node if the replica may start without one.
const startAloneTimeout = 2 * time.Second

// errUnusable means that a node sent keys, a policy or a filter from which no replica can be built.
var errUnusable = errors.New("the node's answer cannot be used")

// start builds the table for Open. With StartAlone it also succeeds if no node can be reached, but not if a node
// refuses the replica: a wrong credential must not turn the checks off.
func (r *Replica) start(ctx context.Context) error {
	if r.cfg.StartAlone {
		// Only the first contact is brief. A node that has responded and then takes its time is no outage.
		patient, cancel := clock.Within(ctx, filterTimeout)
		defer cancel()
		err := r.tryBootstrap(patient, r.pool.TimeShare(ctx, startAloneTimeout, 2))

		switch {
		case err == nil:
			r.closeGate()
			return nil
		case isPermanent(err):
			return err
		case r.pool.Refusal() == nil && ctx.Err() == nil:
			r.logged.quietUntil = 0                        // log at once that tokens are not being checked
			r.logged.waitLogged = true                     // Open returns now, so there is no wait to report
			if r.cfg.FailOpen && nodepool.IsTimeout(err) { // the node may only be busy
				r.closeGate()
			}
			return nil
		}
	}

	if err := r.bootstrap(ctx); err != nil {
		return err
	}
	r.closeGate()
	return nil
}

// isPermanent reports whether a retry of the bootstrap would fail with the same error.
func isPermanent(err error) bool {
	return errors.Is(err, errUnusable) || !errors.Is(err, nodepool.ErrUnavailable)
}

// bootstrap retries tryBootstrap with backoff until the table exists, the error is permanent, or ctx ends.
func (m *mirror) bootstrap(ctx context.Context) error {
	var cause error // the error of the last attempt that ctx did not interrupt
	for attempt := 0; ; attempt++ {
		err := m.tryBootstrap(ctx, math.MaxInt64)
		if err == nil || isPermanent(err) {
			return err
		}

		if cause == nil || ctx.Err() == nil {
			cause = err
		}
		if ctx.Err() == nil {
			m.logWaiting(err)
			m.logStatus()
		}

		if !m.backOff(ctx, attempt) {
			if !errors.Is(cause, ctx.Err()) {
				cause = errors.Join(cause, ctx.Err())
			}
			return cause
		}
		m.pool.Resolve(ctx) // the names may point to other nodes by now
	}
}

// bootstrapLater builds the table in the background if Open has reached no node. It returns false if ctx ends first.
func (m *mirror) bootstrapLater(ctx context.Context) bool {
	for m.snap.Load().phase == empty {
		if m.bootstrap(ctx) != nil && !m.backOff(ctx, math.MaxInt32) {
			return false
		}
	}
	return true
}

// backOff pauses before a retry, unless retryNow is signaled. It returns false if ctx ends first.
func (m *mirror) backOff(ctx context.Context, retry int) bool {
	select {
	case <-ctx.Done():
	case <-m.retryNow:
	case <-time.After(m.cfg.Nodes.Backoff.Delay(retry)):
	}
	return ctx.Err() == nil
}

// tryBootstrap fetches the fingerprint key and the policy from any node that answers within contact, and builds the
// table.
func (m *mirror) tryBootstrap(ctx context.Context, contact time.Duration) error {
	contactCtx, cancel := context.WithTimeout(ctx, contact)
	defer cancel()
	o := nodepool.Call(contactCtx, m.pool, nodepool.Read, func(
		ctx context.Context, n nodepool.Node, _ func(),
	) (*revokdv1.IdentityResponse, error) {
		identity, err := identityOf(ctx, n)
		if err != nil {
			return nil, m.pool.Explain(ctx, n.Addr, err)
		}
		return identity, nil
	})

	err := o.Err
	if err == nil {
		m.tell(follow.Prefer{Addr: o.Node.Addr}) // later calls go to this node first, and so reuse the connection
		err = m.build(ctx, o.Value)
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.lastError = err
	m.changed.Broadcast()
	return err
}

// parseIdentity returns the cluster's first fingerprint key, and the configuration of a table for its records.
func parseIdentity(identity *revokdv1.IdentityResponse) (first revocation.Key, cfg revocation.TableConfig, err error) {
	if len(identity.GetFingerprintKey()) != len(first) {
		return first, cfg, errors.New("its fingerprint key: missing")
	}
	copy(first[:], identity.GetFingerprintKey())

	cfg.Ring, cfg.Slack = revocation.NewRing(first), identity.GetSlack().AsDuration()
	if b := identity.GetRing(); len(b) > 0 {
		cfg.Ring, err = revocation.ParseRing(b)
		if err != nil || cfg.Ring.Name() != first.ID() {
			return first, cfg, fmt.Errorf("its fingerprint keys: %w", errors.Join(err, nodepool.ErrKeyChanged))
		}
	}
	if cfg.Policy, err = revocation.ParsePolicy(identity.GetPolicy()); err != nil {
		return first, cfg, fmt.Errorf("its policy: %w", err)
	}
	return first, cfg, nil
}

// build gives the mirror a table and a state machine for the cluster that identity describes.
func (m *mirror) build(ctx context.Context, identity *revokdv1.IdentityResponse) error {
	first, cfg, err := parseIdentity(identity)
	if err != nil {
		return fmt.Errorf("%w: %w: %w", nodepool.ErrUnavailable, errUnusable, err)
	}
	cfg.Store, cfg.Wall = m.cfg.Store, func() int64 { return m.clock.Now().UnixMilli() }
	cfg.Store.Shards = cmp.Or(cfg.Store.Shards, tableShards)
	coreCfg := m.coreConfig(cfg.Ring.Name(), cfg.Slack)

	// With a filter, replication starts at the version vector that it covers. Otherwise it starts from nothing.
	d, f := new(data), new(view.Filtered)
	if m.cfg.Mode == Full {
		d.table, err = revocation.NewTable(cfg)
		digest := first.Digest()
		coreCfg.Digest = func(rec *replication.Record) uint64 { return digest((*[revocation.RecordSize]byte)(rec)) }
	} else {
		d, f, err = m.firstFilter(ctx, cfg)
	}
	if err != nil {
		return err
	}
	var origins []replication.Origin
	var vector []replication.VectorEntry
	for _, o := range f.Origins {
		origins = append(origins, o.Origin)
		if o.Number > 0 {
			vector = append(vector, replication.VectorEntry{Index: o.Index, Number: o.Number})
		}
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	core, err := replication.New(coreCfg, &m.store, origins, vector)
	if err != nil {
		return errors.Join(err, d.table.Close())
	}
	m.core, m.store.Store = core, view.Store{Table: d.table}
	m.tableConfig, m.policy = cfg, identity.GetPolicy()
	if f.Guarded > 0 {
		m.setNodeTime(f.Guarded)
		m.now.Store(f.Guarded)
	}
	m.publishLocked(func(s *snapshot) { s.data, s.cluster = d, &cluster{cfg.Ring.Name(), view.NewAfter(first)} })
	return nil
}

// coreConfig returns the configuration of the replication state machine.
func (m *mirror) coreConfig(ringID revocation.KeyID, slack time.Duration) replication.Config {
	return replication.Config{
		Name: m.cfg.Name, Boot: rand.Uint64(), KeyID: uint64(ringID), Client: true, Random: rand.Uint64,
		ProbeEvery: m.cfg.ProbeEvery, NoLease: m.cfg.Freshness == view.Any, Frozen: m.cfg.Frozen,
		Feed: func() uint64 { return m.store.Table.Changes().Position() },
		Deadline: func(rec *replication.Record) uint32 {
			until := view.RetainUntil(rec)
			if d := until + uint32(slack/time.Second); d > until {
				return d
			}
			return ^uint32(0) // the sum has overflowed, or there is no slack
		},
		DefinitionID: func(rec *replication.Record) uint64 { return binary.BigEndian.Uint64(rec[24:32]) },
	}
}
