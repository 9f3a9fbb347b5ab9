package client

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/view"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/ttlstore"
)

// openTime is how long Open waits for a node if the service can do without one.
const openTime = 2 * time.Second

// errUnusable: a node has answered with something that no replica can begin with.
var errUnusable = errors.New("the node's answer cannot be used")

// blank gives a client the table and the state machine that it has until a node has answered.
func (c *Client) blank() error {
	c.tableConfig = revocation.TableConfig{Ring: revocation.NewRing(revocation.Key{1})}
	table, err := c.emptyTable()
	if err != nil {
		return err
	}
	c.held.Store(&held{table: table, blank: true})
	c.store = &store{Store: view.Store{Table: table}}
	c.core, err = c.newCore(replication.Config{}, 0, nil, nil)
	return err
}

func (c *Client) emptyTable() (*revocation.Table, error) {
	cfg := c.tableConfig
	cfg.Store = ttlstore.Config{Heap: true, Shards: 1}
	return revocation.NewTable(cfg)
}

// start makes the replica for Open. If the service fails open and no node can be reached, it leaves the client blank. A
// refusal is no such case: a wrong credential must not turn the checks off.
func (c *Client) start(ctx context.Context) error {
	if err := c.blank(); err != nil {
		return err
	}
	if c.cfg.OnUnknown == Deny() {
		return c.introduce(ctx)
	}
	brief, cancel := context.WithTimeout(ctx, c.share(ctx, openTime, 2))
	defer cancel()
	err := c.meet(brief)
	c.mu.Lock()
	refused := len(c.news.refusals) > 0
	c.mu.Unlock()
	switch {
	case err == nil || final(err):
		return err
	case refused || ctx.Err() != nil:
		return c.introduce(ctx)
	}
	c.news.due = 0 // the log must say at once that tokens are not checked
	return nil
}

// final reports whether another attempt to make the replica would fail in the same way.
func final(err error) bool {
	return errors.Is(err, errUnusable) || !errors.Is(err, ErrUnavailable)
}

// introduce meets the nodes until the replica exists, or ctx ends.
func (c *Client) introduce(ctx context.Context) error {
	var cause error // of the last attempt that ran to its end
	for attempt := 0; ; attempt++ {
		err := c.meet(ctx)
		if err == nil || final(err) {
			return err
		}
		if cause == nil || ctx.Err() == nil {
			cause = err
		}
		if ctx.Err() == nil {
			c.tell()
		}
		if !c.pause(ctx, attempt) {
			if !errors.Is(cause, ctx.Err()) {
				cause = errors.Join(cause, ctx.Err())
			}
			return cause
		}
		c.addresses(ctx) // the names may stand for other nodes by now
	}
}

// connect makes the replica of a client that Open has left blank. It returns false if ctx ends first.
func (c *Client) connect(ctx context.Context) bool {
	for !c.begun.Load() {
		c.tell()
		if c.introduce(ctx) != nil && !c.pause(ctx, 16) {
			return false
		}
	}
	return true
}

// meet takes the fingerprint key and the policy from any node, and makes the replica.
func (c *Client) meet(ctx context.Context) error {
	o := try(ctx, c, reading, func(ctx context.Context, addr string, _ func()) (*revokdv1.IdentityResponse, error) {
		ctx, cancel := context.WithTimeout(ctx, silent)
		defer cancel()
		res, err := c.clusterService(addr).Identity(ctx, connect.NewRequest(&revokdv1.IdentityRequest{}))
		if err != nil {
			return nil, c.failed(ctx, addr, err)
		}
		return res.Msg, nil
	})
	err := o.err
	if err == nil {
		c.mu.Lock()
		c.node = o.addr // the next calls use the same connection
		c.mu.Unlock()
		err = c.begin(ctx, o.value)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastError = err
	return err
}

// begin makes the table and the state machine.
func (c *Client) begin(ctx context.Context, identity *revokdv1.IdentityResponse) error {
	unusable := func(what string, err error) error {
		return fmt.Errorf("%w: %w: %s: %w", ErrUnavailable, errUnusable, what, err)
	}
	var first revocation.Key
	if copy(first[:], identity.GetFingerprintKey()) != len(first) || len(identity.GetFingerprintKey()) != len(first) {
		return unusable("its fingerprint key", errors.New("missing"))
	}
	ring := revocation.NewRing(first)
	if b := identity.GetRing(); len(b) > 0 {
		var err error
		if ring, err = revocation.ParseRing(b); err != nil || ring.Name() != first.ID() {
			return unusable("its fingerprint keys", errors.Join(err, ErrKeyChanged))
		}
	}
	policy, err := revocation.ParsePolicy(identity.GetPolicy())
	if err != nil {
		return unusable("its policy", err)
	}
	cfg := revocation.TableConfig{Ring: ring, Slack: identity.GetSlack().AsDuration(), Store: c.cfg.Store, Policy: policy}
	c.mu.Lock()
	c.ring, c.after, c.tableConfig = ring.Name(), view.NewAfter(first), cfg
	c.mu.Unlock()
	var origins []replication.Origin
	var vector []replication.VectorEntry
	var guarded int64
	var core replication.Config
	h := new(held)
	if c.cfg.Mode == Filter {
		f, err := c.fetch(ctx, 0)
		if err != nil {
			return err
		}
		if h, err = c.newHeld(f); errors.Is(err, errKeys) { // the keys have just changed, or one node is ahead of another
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
		guarded = f.Guarded
	} else {
		if h.table, err = revocation.NewTable(cfg); err != nil {
			return err
		}
		digest := first.Digest()
		core.Digest = func(rec *replication.Record) uint64 { return digest((*[revocation.RecordSize]byte)(rec)) }
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	machine, err := c.newCore(core, cfg.Slack, origins, vector)
	if err != nil {
		return errors.Join(err, h.table.Close())
	}
	mono := c.cfg.clock.Mono()
	c.core, c.store.Store, c.guarded, c.guardedAt = machine, view.Store{Table: h.table}, guarded, mono
	c.now.Store(guarded)
	c.held.Store(h)
	c.scouting.notBefore = mono + min(settled, c.worry())
	c.begun.Store(true)
	c.reached.Broadcast()
	return nil
}

// newCore completes the configuration of a state machine, and makes it.
func (c *Client) newCore(
	cfg replication.Config, slack time.Duration, origins []replication.Origin, vector []replication.VectorEntry,
) (*replication.Replica, error) {
	cfg.Name, cfg.Boot, cfg.KeyID, cfg.Client = c.cfg.Name, random(), uint64(c.ring), true
	cfg.Random, cfg.ProbeEvery = random, c.cfg.ProbeEvery
	cfg.Deadline = func(rec *replication.Record) uint32 {
		until := view.RetainUntil(rec)
		if d := until + uint32(slack/time.Second); d > until {
			return d
		}
		return ^uint32(0)
	}
	cfg.DefinitionID = func(rec *replication.Record) uint64 { return binary.BigEndian.Uint64(rec[24:32]) }
	return replication.New(cfg, c.store, origins, vector)
}
