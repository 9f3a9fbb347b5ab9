package node

import (
	"cmp"

	"github.com/revokd/revokd/internal/revocation"
)

// newTable returns the node's table, and the number of records at which the node is full. The limit counts records and
// not bytes, so that it is the same on all nodes, and an eviction makes room at once.
//
// The table has room beyond that limit: for an admin's blocks, and for records that peers have admitted at the same
// time as this node. Refusing the latter would make this node stale.
func newTable(cfg *Config) (_ *revocation.Table, limit int, err error) {
	store := cfg.Store
	if store.MaxItems > 0 {
		store.MaxItems += 2 * adminReserve(store.MaxItems)
	}
	table, err := revocation.NewTable(revocation.TableConfig{
		Key: cfg.Key, Slack: cfg.Slack, Store: store, Policy: cfg.Policy, Wall: cfg.wallMillis,
	})
	if err != nil {
		return nil, 0, err
	}

	// The memory must also hold the reserve for admins, a tenth of the limit. So the limit is at most 10/11 of the
	// capacity.
	asked := cmp.Or(cfg.Store.MaxItems, table.Stats(0).Limit) - cfg.Store.Reserve
	return table, min(asked, table.Capacity()/11*10), nil
}

// adminReserve returns how many records an admin's blocks may add to a node that is full at limit.
func adminReserve(limit int) int { return max(limit/10, 1000) }
