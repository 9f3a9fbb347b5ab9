package client

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/view"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/ttlstore"
)

// failOpenTimeout is how long Open waits for a node if the service fails open, and so can start without one.
const failOpenTimeout = 2 * time.Second

// openLogDelay is how long Open waits for a node before it logs why.
const openLogDelay = time.Second

// errUnusable means that a node sent keys, a policy or a filter from which no replica can be built.
var errUnusable = errors.New("the node's answer cannot be used")

// initPlaceholder gives the client an empty table and replication state machine, to use until a node has answered.
func (c *Client) initPlaceholder() error {
	c.tableConfig = revocation.TableConfig{Ring: revocation.NewRing(revocation.Key{1})}
	table, err := c.emptyTable()
	if err != nil {
		return err
	}
	c.data.Store(&replicaData{table: table, placeholder: true})
	c.store = &store{Store: view.Store{Table: table}}
	c.core, err = c.newCore(replication.Config{}, 0, nil, nil)
	return err
}

// emptyTable returns a minimal table on the Go heap, for a client that has no records yet or is closed.
func (c *Client) emptyTable() (*revocation.Table, error) {
	cfg := c.tableConfig
	cfg.Store = ttlstore.Config{Heap: true, Shards: 1}
	return revocation.NewTable(cfg)
}

// start builds the replica for Open. If the service fails open and no node can be reached, start leaves the placeholder
// in place and succeeds. It does not do so if a node rejects the client: a wrong credential must not turn the checks
// off.
func (c *Client) start(ctx context.Context) error {
	if err := c.initPlaceholder(); err != nil {
		return err
	}
	if c.cfg.OnUnknown == Deny() {
		return c.bootstrap(ctx)
	}

	// Only the first contact is brief. A node that has responded and then takes its time is no outage.
	patient, cancel := clock.Within(ctx, filterTimeout)
	defer cancel()
	err := c.tryBootstrap(patient, c.timeShare(ctx, failOpenTimeout, 2))

	c.mu.Lock()
	refused := len(c.logged.refusals) > 0
	c.mu.Unlock()

	switch {
	case err == nil || isPermanent(err):
		return err
	case refused || ctx.Err() != nil:
		return c.bootstrap(ctx)
	}

	c.logged.quietUntil = 0    // log at once that tokens are not being checked
	c.logged.waitLogged = true // Open returns now, so there is no wait to report
	return nil
}

// isPermanent reports whether a retry of the bootstrap would fail with the same error.
func isPermanent(err error) bool {
	return errors.Is(err, errUnusable) || !errors.Is(err, ErrUnavailable)
}

// bootstrap retries tryBootstrap with backoff until the replica exists, the error is permanent, or ctx ends.
func (c *Client) bootstrap(ctx context.Context) error {
	var cause error // the error of the last attempt that ctx did not interrupt
	for attempt := 0; ; attempt++ {
		err := c.tryBootstrap(ctx, math.MaxInt64)
		if err == nil || isPermanent(err) {
			return err
		}

		if cause == nil || ctx.Err() == nil {
			cause = err
		}
		if ctx.Err() == nil {
			c.logWaiting(err)
			c.logStatus()
		}

		if !c.sleepBackoff(ctx, attempt) {
			if !errors.Is(cause, ctx.Err()) {
				cause = errors.Join(cause, ctx.Err())
			}
			return cause
		}
		c.resolveAddresses(ctx) // resolve the DNS names again: they may point to other nodes by now
	}
}

// bootstrapLater builds the replica in the background if Open reached no node. It returns false if ctx ends first.
func (c *Client) bootstrapLater(ctx context.Context) bool {
	for !c.initialized.Load() {
		c.logStatus()
		if c.bootstrap(ctx) != nil && !c.sleepBackoff(ctx, 16) {
			return false
		}
	}
	return true
}

// tryBootstrap fetches the fingerprint key and the policy from any node that answers within contact, and builds the
// replica.
func (c *Client) tryBootstrap(ctx context.Context, contact time.Duration) error {
	contactCtx, cancel := context.WithTimeout(ctx, contact)
	defer cancel()
	o := callNodes(contactCtx, c, readRetries, func(
		ctx context.Context, addr string, _ func(),
	) (*revokdv1.IdentityResponse, error) {
		ctx, cancel := context.WithTimeout(ctx, idleTimeout)
		defer cancel()
		res, err := c.clusterService(addr).Identity(ctx, connect.NewRequest(&revokdv1.IdentityRequest{}))
		if err != nil {
			return nil, c.explainFailure(ctx, addr, err)
		}
		return res.Msg, nil
	})

	err := o.err
	if err == nil {
		c.mu.Lock()
		c.node = o.addr // later calls go to this node first, and so reuse the connection
		c.mu.Unlock()
		err = c.initReplica(ctx, o.value)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastError = err
	return err
}

// initReplica replaces the placeholder with a table and a state machine for the cluster that identity describes.
func (c *Client) initReplica(ctx context.Context, identity *revokdv1.IdentityResponse) error {
	unusable := func(what string, err error) error {
		return fmt.Errorf("%w: %w: %s: %w", ErrUnavailable, errUnusable, what, err)
	}

	// Parse the fingerprint keys and the policy.
	var first revocation.Key
	if copy(first[:], identity.GetFingerprintKey()) != len(first) || len(identity.GetFingerprintKey()) != len(first) {
		return unusable("its fingerprint key", errors.New("missing"))
	}
	ring := revocation.NewRing(first)
	if b := identity.GetRing(); len(b) > 0 {
		var err error
		ring, err = revocation.ParseRing(b)
		if err != nil || ring.Name() != first.ID() {
			return unusable("its fingerprint keys", errors.Join(err, ErrKeyChanged))
		}
	}
	policy, err := revocation.ParsePolicy(identity.GetPolicy())
	if err != nil {
		return unusable("its policy", err)
	}

	cfg := revocation.TableConfig{
		Ring: ring, Slack: identity.GetSlack().AsDuration(), Store: c.cfg.Store, Policy: policy,
	}
	cfg.Wall = func() int64 { return c.cfg.clock.Now().UnixMilli() }
	c.mu.Lock()
	c.ringID = ring.Name()
	c.afterCodec = view.NewAfter(first)
	c.tableConfig = cfg
	c.policy = identity.GetPolicy()
	c.mu.Unlock()

	// Build the data. In Filter mode replication starts at the version vector that the filter covers. In Full mode it
	// starts from nothing.
	var origins []replication.Origin
	var vector []replication.VectorEntry
	var nodeTime int64 // jump-filtered, in Unix milliseconds; 0 if not known yet
	var core replication.Config
	h := new(replicaData)
	if c.cfg.Mode == Filter {
		f, err := c.fetchFilter(ctx, view.Brief)
		if err != nil {
			return err
		}
		if c.isStandIn { // a filter would refuse its hits in an outage, which Full mode does not
			f.Filter = nil
		}
		h, err = c.newFilterData(f)
		if errors.Is(err, errUnknownKey) { // the keys have just changed, or one node is ahead of another
			return fmt.Errorf("%w: %w", ErrUnavailable, err)
		} else if err != nil {
			return errors.Join(errUnusable, err)
		}
		for _, o := range f.Origins {
			origins = append(origins, o.Origin)
			if o.Number > 0 {
				vector = append(vector, replication.VectorEntry{Index: o.Index, Number: o.Number})
			}
		}
		nodeTime = f.Guarded
	} else {
		if h.table, err = revocation.NewTable(cfg); err != nil {
			return err
		}
		digest := first.Digest()
		core.Digest = func(rec *replication.Record) uint64 { return digest((*[revocation.RecordSize]byte)(rec)) }
	}

	// Replace the placeholder.
	c.mu.Lock()
	defer c.mu.Unlock()
	machine, err := c.newCore(core, cfg.Slack, origins, vector)
	if err != nil {
		return errors.Join(err, h.table.Close())
	}
	mono := c.cfg.clock.Mono()
	c.core = machine
	c.store.Store = view.Store{Table: h.table}
	if nodeTime > 0 {
		c.nodeTimeOffset.Store(nodeTime - mono.Milliseconds() - 1)
	}
	c.now.Store(nodeTime)
	c.data.Store(h)
	c.failover.notBefore = mono + min(stableSessionTime, c.failoverAge())
	c.initialized.Store(true)
	c.noteHeard()
	c.stateChanged.Broadcast()
	return nil
}

// newCore fills in the rest of cfg and returns a new replication state machine.
func (c *Client) newCore(
	cfg replication.Config, slack time.Duration, origins []replication.Origin, vector []replication.VectorEntry,
) (*replication.Replica, error) {
	cfg.Name = c.cfg.Name
	cfg.Boot = random()
	cfg.KeyID = uint64(c.ringID)
	cfg.Client = true
	cfg.Random = random
	cfg.ProbeEvery = c.cfg.ProbeEvery

	cfg.Deadline = func(rec *replication.Record) uint32 {
		until := view.RetainUntil(rec)
		if d := until + uint32(slack/time.Second); d > until {
			return d
		}
		return ^uint32(0) // the sum has overflowed, or there is no slack
	}
	cfg.DefinitionID = func(rec *replication.Record) uint64 { return binary.BigEndian.Uint64(rec[24:32]) }
	return replication.New(cfg, c.store, origins, vector)
}
