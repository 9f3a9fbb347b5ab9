package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/atomicfile"
	"github.com/revokd/revokd/internal/shared/textfile"
	"github.com/revokd/revokd/internal/shared/view"
)

// ErrKeys means that a change of the fingerprint keys was refused, or is not in force on all nodes yet. The message
// gives the reason.
var ErrKeys = errors.New("the fingerprint keys were not changed")

// ErrEndsRules refuses to drop a key that may have rules without an end, unless KeyChange.EndRules is set. It matches
// [ErrKeys].
var ErrEndsRules error = &KeysError{"there may be rules without an end under it, such as bans"}

// KeysError gives the reason why a change of the fingerprint keys was refused, or names the nodes where it is not in
// force yet. It matches [ErrKeys].
type KeysError struct{ Why string }

func (e *KeysError) Error() string { return ErrKeys.Error() + ": " + e.Why }

// Is makes every KeysError match [ErrKeys].
func (e *KeysError) Is(target error) bool { return target == ErrKeys }

const (
	// ringRetryInterval is how often the node retries a key ring that it could not adopt. It is also how often the node
	// tells its peers, if that has changed, until when it has live records under the older key. They need that time to
	// decide whether the key may be removed.
	ringRetryInterval = time.Second
	// defaultRingTimeout is how long a change waits for the other voters.
	defaultRingTimeout = 10 * time.Second
	maxRingFileBytes   = 4096
)

// ringState coordinates changes to the ring of fingerprint keys. The steps always run in this order: refuse records
// under removed keys, write the key file, accept records under new keys, tell the peers. So the file always has the key
// of every record on this disk.
type ringState struct {
	// writeBarrier is read-locked by each write from its planning until its records are in the table, so that a new
	// ring takes effect only between writes.
	writeBarrier sync.RWMutex

	changeMu sync.Mutex // serializes changes, from writing the file to updating the table
	// lastAttempted is the newest ring that this node has tried to write to the key file. The file may have it even if
	// that write failed. changeMu guards it.
	lastAttempted revocation.Ring

	mu             sync.Mutex      // guards the fields below; not held across calls
	offered        revocation.Ring // the newest ring that a peer has sent
	lastTriedOffer revocation.Ring // the last offered ring that this node has tried to use
	lastFailure    string          // why lastTriedOffer is not in force; it is logged once
	changed        chan struct{}   // closed and replaced when a peer sends its ring, or the ring in force changes
	wake           chan struct{}   // tells ringLoop that there is an offer
}

func newRingState() ringState {
	return ringState{changed: make(chan struct{}), wake: make(chan struct{}, 1)}
}

// LoadRing reads the file with a node's fingerprint keys. If it does not exist, the ring has only the first key. If it
// is unusable, the error matches [revocation.ErrKey].
func LoadRing(path string, first revocation.Key) (revocation.Ring, error) {
	ring := revocation.NewRing(first)
	if path == "" {
		return ring, nil
	}

	b, err := textfile.ReadBytes(path, maxRingFileBytes)
	if errors.Is(err, os.ErrNotExist) {
		return ring, nil
	}
	if err == nil {
		ring, err = revocation.ParseRing(b)
	}
	if err == nil && ring.Name() != first.ID() {
		err = fmt.Errorf("%w: the file belongs to the cluster whose first key is %s, not %s",
			revocation.ErrKey, ring.Name(), first.ID())
	}
	if err != nil {
		return ring, fmt.Errorf("%s: %w", path, err)
	}
	return ring, nil
}

// loadRing puts the ring from Config.RingFile in force, if the file exists.
func (n *Node) loadRing() error {
	ring, err := LoadRing(n.cfg.RingFile, n.cfg.Key)
	if err != nil {
		return err
	}
	n.ring.lastAttempted = ring
	if ring == n.table.Ring() {
		return nil
	}
	return n.table.SetRing(ring, 0) // the time is irrelevant: the table is still empty
}

// adoptRing puts a ring in force if it is newer than the current one. The error matches [revocation.ErrKey], or comes
// from writing the key file; in that case adoptRing must be called again.
func (n *Node) adoptRing(ring revocation.Ring) error {
	k := &n.ring
	k.changeMu.Lock()
	defer k.changeMu.Unlock()
	return n.adoptRingLocked(ring)
}

// adoptRingLocked is adoptRing for callers that hold n.ring.changeMu.
func (n *Node) adoptRingLocked(ring revocation.Ring) error {
	state := &n.ring
	if state.lastAttempted.Compare(ring) > 0 { // never go back: the newer ring may be in the key file already
		ring = state.lastAttempted
	}
	switch {
	case ring.Name() != n.cfg.Key.ID():
		return fmt.Errorf("%w: the ring belongs to another cluster", revocation.ErrKey)
	case ring.Compare(n.table.Ring()) <= 0:
		return nil
	case n.journal != nil && n.cfg.RingFile == "":
		return fmt.Errorf("%w: the node has no file for its keys", revocation.ErrKey)
	}

	// Retire makes the table refuse records under the keys that ring removes, and SetRing installs the new keys. In
	// between the table may refuse the key that writes use, so they must wait.
	state.writeBarrier.Lock()
	defer state.writeBarrier.Unlock()
	if err := n.table.Retire(ring, n.Now()); err != nil {
		return err
	}

	state.lastAttempted = ring
	if n.cfg.RingFile != "" {
		b, _ := ring.MarshalBinary()
		if err := atomicfile.Write(n.cfg.RingFile, b); err != nil {
			return fmt.Errorf("the fingerprint keys cannot be stored: %w", err)
		}
	}

	if err := n.table.SetRing(ring, n.Now()); err != nil {
		return err
	}
	n.announceRing()
	n.log.Info("fingerprint keys", "in_use", ring.Keys()[0].ID.String(), "keys", len(ring.Keys()))
	return nil
}

// announceRing sends the ring in force to the peers.
func (n *Node) announceRing() {
	announced := view.KeysOf(n.table)
	n.replicator.step(replication.SetKeys{Keys: announced.Append(nil)})
	n.ring.notifyChange()
}

// notifyChange wakes the goroutines that wait on a channel from nextChange.
func (k *ringState) notifyChange() {
	k.mu.Lock()
	defer k.mu.Unlock()
	close(k.changed)
	k.changed = make(chan struct{})
}

// nextChange returns a channel that is closed when a peer next sends its ring, or when the ring in force changes.
func (k *ringState) nextChange() <-chan struct{} {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.changed
}

// offer notes a ring that a peer has sent, and wakes ringLoop to adopt it.
func (k *ringState) offer(ring revocation.Ring) {
	k.mu.Lock()
	if k.offered == (revocation.Ring{}) || ring.Compare(k.offered) > 0 {
		k.offered = ring
	}
	k.mu.Unlock()
	k.notifyChange()
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

// hasTriedOffer reports whether the node has tried to adopt the newest ring that its peers have sent.
func (k *ringState) hasTriedOffer() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.lastTriedOffer == k.offered
}

// ringLoop adopts the key rings that peers offer and retries failed changes, until ctx ends.
func (n *Node) ringLoop(ctx context.Context) error {
	state := &n.ring
	t := time.NewTicker(ringRetryInterval)
	defer t.Stop()

	announced := view.KeysOf(n.table)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-state.wake:
		case <-t.C:
			if current := view.KeysOf(n.table); current != announced {
				announced = current
				n.announceRing()
			}
		}

		// Try the newest offer. Without one, adoptRing still retries a ring that the disk has refused.
		state.mu.Lock()
		offered := state.offered
		state.mu.Unlock()
		ring := offered
		if ring == (revocation.Ring{}) {
			ring = n.table.Ring()
		}
		failure := ""
		if err := n.adoptRing(ring); err != nil {
			failure = err.Error()
		}

		state.mu.Lock()
		alreadyLogged := state.lastFailure == failure
		state.lastFailure = failure
		state.lastTriedOffer = offered
		state.mu.Unlock()

		if !n.caughtUp.Load() {
			n.replicator.refreshStaleness() // readiness may have been waiting for the keys
		}
		if failure != "" && !alreadyLogged {
			n.log.Warn("the fingerprint keys of the cluster are not in use on this node: "+
				"it refuses records with a missing key, and becomes stale", "error", failure)
		}
	}
}

// receivedRing handles the ring that a peer has sent. r.mu must be held.
func (r *replicator) receivedRing(m replication.Keys) {
	s := r.sessions[m.Peer]
	if s == nil || s.peer.Client {
		return
	}
	announced, err := view.ParseKeys(m.Keys)
	// Ignore a ring of a later release or another cluster. That is safe: the table refuses records under unknown keys.
	if err != nil || announced.Ring.Name() != r.n.cfg.Key.ID() {
		return
	}
	s.keys = &announced
	r.n.ring.offer(announced.Ring)
}

// peerRings returns the key ring that each connected node has sent, or nil for a node that has sent none.
func (r *replicator) peerRings() map[string]*view.Keys {
	r.mu.Lock()
	defer r.mu.Unlock()
	announced := make(map[string]*view.Keys, len(r.nodeSessions))
	for name, s := range r.nodeSessions {
		announced[name] = s.keys
	}
	return announced
}
