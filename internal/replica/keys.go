package replica

import (
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
)

// settings is what the cluster may change beside its records: the fingerprint keys, and the policy.
type settings struct {
	tableConfig revocation.TableConfig // with those in force
	offeredRing revocation.Ring        // the newest key ring that a node has sent
	keyMismatch bool                   // a node's key differs from this mirror's key of the same number

	policy          []byte // as a node has sent it
	policyRequested uint64 // the number of the latest request for the policy
	policyAccepted  uint64 // the highest such number whose answer was accepted
}

// offerKeysLocked handles the fingerprint keys that a node has sent.
func (m *mirror) offerKeysLocked(keys []byte) {
	announced, err := view.ParseKeys(keys)
	if err != nil || announced.Ring.Name() != m.snap.Load().cluster.ringID {
		return
	}
	if announced.Ring.Compare(m.offeredRing) > 0 {
		m.offeredRing = announced.Ring
		m.adoptRingLocked()
	}

	// A cluster that was restored from a backup can reuse a key number for a different key. Checks here would miss the
	// records under that key, so keyMismatch stops the mirror from ever becoming fresh again.
	used := announced.Ring.Keys()[0]
	for _, k := range m.tableConfig.Ring.Keys() {
		m.keyMismatch = m.keyMismatch || k.Number == used.Number && k.ID != used.ID
	}
}

// adoptRingLocked switches the tables to the offered key ring if it is newer. Until that succeeds, records under a new
// key are refused and the mirror grows stale.
func (m *mirror) adoptRingLocked() {
	unchanged := m.offeredRing == m.tableConfig.Ring // as in nearly every tick, and cheaper than Compare
	if unchanged || m.offeredRing == (revocation.Ring{}) || m.offeredRing.Compare(m.tableConfig.Ring) <= 0 {
		return
	}

	now := m.now.Load()
	for _, step := range []func(*revocation.Table, revocation.Ring, int64) error{
		(*revocation.Table).Retire, (*revocation.Table).SetRing,
	} {
		for _, t := range m.store.tables() {
			if err := step(t, m.offeredRing, now); err != nil {
				m.log.Debug("the fingerprint keys of the node are not in use yet", "error", err)
				return
			}
		}
	}
	m.tableConfig.Ring = m.offeredRing
}
